// Package compat holds the checkout against each release. docs/reference/compatibility.md states the promise.
//
// Each directory in testdata is a release, named by its commit. The tests build the release from the git history.
package compat

import (
	"archive/zip"
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/ackproxy/ackproxy/e2e/gateway"
	"github.com/ackproxy/ackproxy/e2e/kafka"
	"github.com/ackproxy/ackproxy/internal/testkit/testenv"
)

const module = "github.com/ackproxy/ackproxy"

// release is the commit of a release.
type release string

func releases(t *testing.T) (all []release) {
	entries, err := os.ReadDir("testdata")
	check(t, err)
	for _, e := range entries {
		all = append(all, release(e.Name()))
	}
	return all
}

func eachRelease(t *testing.T, test func(*testing.T, release)) {
	for _, r := range releases(t) {
		r.run(t, test)
	}
}

// eachReleaseWith runs a test for the releases that have a sample, and for the one that is being recorded.
func eachReleaseWith(t *testing.T, sample string, test func(*testing.T, release)) {
	found := false
	for _, r := range releases(t) {
		if _, err := os.Stat(r.sample(sample)); err == nil || *record == string(r) {
			found = true
			r.run(t, test)
		}
	}
	if !found {
		t.Fatal("no release has the sample ", sample)
	}
}

// run runs a test for the release. Its build comes first, because on a busy machine it can outlast the test's time-outs.
func (r release) run(t *testing.T, test func(*testing.T, release)) {
	t.Run(string(r), func(t *testing.T) {
		if r.isBuilt(t) && !testing.Short() {
			r.program(t)
		}
		test(t, r)
	})
}

// sample returns the path of a file that is stored for the release.
func (r release) sample(name string) string { return filepath.Join("testdata", string(r), name) }

// newest returns the last release in the table of releases.
func newest(t *testing.T) release {
	rows := regexp.MustCompile("(?m)^\\| [0-9.]+ \\| `([0-9a-f]+)` \\|$").FindAllStringSubmatch(read(t, root(t), "docs/reference/compatibility.md"), -1)
	var listed []release
	for _, row := range rows {
		listed = append(listed, release(row[1]))
	}
	if stored := releases(t); !slices.Equal(slices.Sorted(slices.Values(listed)), stored) {
		t.Fatalf("docs/reference/compatibility.md lists the releases %v, want those in testdata: %v", listed, stored)
	}
	return listed[len(listed)-1]
}

// isBuilt reports whether this run builds the release. A quick run builds only the newest.
func (r release) isBuilt(t *testing.T) bool { return !testenv.Quick() || r == newest(t) }

// source returns the directory in which the release is built. If this run does not build it, the test ends here. So a
// test gives the samples to the checkout first.
func (r release) source(t *testing.T) string {
	t.Helper()
	if r != newest(t) {
		testenv.BeforeRelease(t, "builds of the older releases")
	}
	return r.files(t)
}

// files returns the directory with the files of the release, for a test that only reads them.
func (r release) files(t *testing.T) string {
	t.Helper()
	testenv.Needs(t, "builds of the releases")
	dir, err := kafka.Cached("release-"+string(r), func(dir string) error {
		data, err := exec.Command("git", "-C", root(t), "archive", "--format=zip", string(r)).Output()
		if err != nil {
			t.Fatalf("git archive %s: %v (in a shallow clone, run git fetch --unshallow)", r, err)
		}
		files, err := zip.NewReader(bytes.NewReader(data), int64(len(data)))
		if err != nil {
			return err
		}
		return os.CopyFS(dir, files)
	})
	check(t, err)
	return dir
}

// build returns the path of a program of the release.
func (r release) build(t *testing.T, pkg string) string {
	t.Helper()
	source, name := r.source(t), filepath.Base(pkg)
	dir, err := kafka.Cached("release-"+string(r)+"-"+name, func(dir string) error {
		return kafka.Run(t.Context(), "go", "build", "-C", source, "-buildvcs=false", "-ldflags=-w", "-o", dir, pkg)
	})
	check(t, err)
	return filepath.Join(dir, name)
}

func (r release) program(t *testing.T) string { return r.build(t, "./cmd/ackproxy") }

// current returns the path of the checkout's program.
func current(t *testing.T) string {
	t.Helper()
	path, err := gateway.PlainProgram()
	check(t, err)
	return path
}

func root(t *testing.T) string {
	dir, err := testenv.Root()
	check(t, err)
	return dir
}

// tool returns the path of a program in tools.mod.
func tool(t *testing.T, name string) string {
	return strings.TrimSpace(output(t, root(t), "go", "tool", "-modfile=tools.mod", "-n", name))
}

// output runs a command that must succeed, and returns its standard output.
func output(t *testing.T, dir, program string, args ...string) string {
	t.Helper()
	var stderr bytes.Buffer
	cmd := exec.CommandContext(t.Context(), program, args...)
	cmd.Dir, cmd.Stderr = dir, &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s: %v\n%s%s", cmd, err, out, &stderr)
	}
	return string(out)
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func read(t *testing.T, path ...string) string {
	t.Helper()
	data, err := os.ReadFile(filepath.Join(path...))
	check(t, err)
	return string(data)
}

func write(t *testing.T, path, text string) string {
	t.Helper()
	check(t, os.MkdirAll(filepath.Dir(path), 0o755))
	check(t, os.WriteFile(path, []byte(text), 0o644))
	return path
}

// lines returns the lines of a text that are neither empty nor comments.
func lines(text string) (all []string) {
	for line := range strings.Lines(text) {
		if line = strings.TrimSpace(line); line != "" && line[0] != '#' {
			all = append(all, line)
		}
	}
	return all
}

// set has names of one kind.
type set map[string]bool

func wantAll(t *testing.T, kind string, released, now set) {
	t.Helper()
	if len(released) == 0 {
		t.Errorf("found no %s in the release", kind)
	}
	for name := range released {
		if !now[name] {
			t.Errorf("%s %s is gone", kind, name)
		}
	}
}

// walk calls visit for each key in decoded JSON, with a path such as rules[].topic.
func walk(value any, path string, visit func(path string, object map[string]any, key string)) {
	switch v := value.(type) {
	case map[string]any:
		for key := range v {
			below := strings.TrimPrefix(path+"."+key, ".")
			visit(below, v, key)
			walk(v[key], below, visit)
		}
	case []any:
		for _, item := range v {
			walk(item, path+"[]", visit)
		}
	}
}
