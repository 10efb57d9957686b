package main

import (
	"io/fs"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
)

func readFromRoot(t *testing.T, file string) string {
	t.Helper()
	text, err := os.ReadFile("../../" + file)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// repositoryFiles returns the paths from the root of all files that match, without caches, test data and results of
// builds.
func repositoryFiles(t *testing.T, matches func(file string) bool) (files []string) {
	t.Helper()
	err := fs.WalkDir(os.DirFS("../.."), ".", func(file string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case d.IsDir() && file != "." &&
			(d.Name()[0] == '.' || slices.Contains([]string{"bin", "dist", "node_modules", "testdata"}, d.Name())):
			return fs.SkipDir
		case d.Type().IsRegular() && matches(file):
			files = append(files, file)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}

	return files
}

func manualPages(t *testing.T) []string {
	return repositoryFiles(t, func(file string) bool { return path.Ext(file) == ".md" })
}

// shippedFiles returns the files besides pages whose text users see: charts, alerts, dashboards, packages and the
// example.
func shippedFiles(t *testing.T) []string {
	shipped := regexp.MustCompile(
		`^(config\.example\.yaml|helm/ackproxy.*|deploy/.*\.(yaml|json|sql)|packaging/[^/]*\.(sh|yaml|service))$`)
	return repositoryFiles(t, func(file string) bool { return shipped.MatchString(file) && path.Ext(file) != ".md" })
}

// programFiles returns the source of the program and its plugins.
func programFiles(t *testing.T) []string {
	return repositoryFiles(t, func(file string) bool {
		source := slices.Contains([]string{".go", ".py", ".proto", ".js", ".html"}, path.Ext(file))
		return source && !strings.HasSuffix(file, "_test.go") && !strings.HasPrefix(file, "e2e/") &&
			!strings.HasPrefix(file, "bench/")
	})
}

var (
	releaseTable = regexp.MustCompile(`(?m)^\| Release \| Commit \|.*\n(?:\|.*\n)+`)
	// hexWord matches what may be a commit: git prints 7 to 12 digits, or all 40.
	hexWord = regexp.MustCompile(`\b(?:[0-9a-f]{40}|[0-9a-f]{7,12})\b`)
)

// commitsIn returns the words that look like commits. Numbers and words such as ed25519 do not.
func commitsIn(text string) []string {
	return slices.DeleteFunc(hexWord.FindAllString(text, -1), func(word string) bool {
		return word == "ed25519" || !strings.ContainsAny(word, "abcdef") || !strings.ContainsAny(word, "0123456789")
	})
}

// TestNoCommitInManual checks that releases are called by their numbers. One table says which commits they are.
func TestNoCommitInManual(t *testing.T) {
	t.Parallel()
	table := releaseTable.FindString(readFromRoot(t, "docs/reference/compatibility.md"))
	released := commitsIn(table)
	samples, err := os.ReadDir("../../e2e/compat/testdata")
	if err != nil || len(released) == 0 {
		t.Fatalf("got released commits %v and error %v from reading the samples, want some commits and no error",
			released, err)
	}

	for _, sample := range samples {
		if len(commitsIn(sample.Name())) > 0 && !slices.Contains(released, sample.Name()) {
			t.Errorf("the table of releases lacks %s", sample.Name())
		}
	}

	for _, file := range append(manualPages(t), shippedFiles(t)...) {
		text := readFromRoot(t, file)
		if file == "docs/reference/compatibility.md" {
			text = strings.Replace(text, table, "", 1)
		}
		for _, commit := range commitsIn(text) {
			t.Errorf("%s names the commit %s: write the number of the release", file, commit)
		}
	}

	for _, file := range programFiles(t) { // code has other hex words, so only the known commits count
		text := readFromRoot(t, file)
		for _, commit := range released {
			if strings.Contains(text, commit) {
				t.Errorf("%s names the commit %s: write the number of the release", file, commit)
			}
		}
	}
}

// TestPagesThatOthersName follows the links from messages, comments, charts and alerts into the manual.
func TestPagesThatOthersName(t *testing.T) {
	t.Parallel()
	mention := regexp.MustCompile(`\b(docs/[\w/-]+\.md)(?:#([\w-]+))?`)
	pages, followed := manualPages(t), 0
	for _, file := range append(shippedFiles(t), programFiles(t)...) {
		for _, m := range mention.FindAllStringSubmatch(readFromRoot(t, file), -1) {
			followed++
			if !slices.Contains(pages, m[1]) || m[2] != "" && !anchorsOf(readFromRoot(t, m[1]))[m[2]] {
				t.Errorf("%s names %s, which is not there", file, m[0])
			}
		}
	}

	if followed < 50 {
		t.Errorf("links checked: got %d, want at least 50", followed)
	}
}

func TestIndexHasEveryPage(t *testing.T) {
	t.Parallel()
	index := readFromRoot(t, "docs/README.md")
	for _, page := range manualPages(t) {
		if name, ok := strings.CutPrefix(page, "docs/"); ok && name != "README.md" &&
			!strings.Contains(index, "]("+name+")") {
			t.Errorf("docs/README.md does not list %s", name)
		}
	}
}
