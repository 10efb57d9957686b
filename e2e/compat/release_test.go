// Package compat checks the promise in docs/reference/compatibility.md. README.md lists the checks.
//
// Each directory in testdata is a release, named by its commit. Only the last release is built.
package compat

import (
	"archive/zip"
	"bytes"
	"encoding/json"
	"fmt"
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

// run runs a test for the release. The build of the last release comes first, because on a busy machine it can outlast
// the test's time-outs.
func (r release) run(t *testing.T, test func(*testing.T, release)) {
	t.Run(string(r), func(t *testing.T) {
		if r == lastRelease(t) && !testing.Short() {
			r.program(t)
		}
		test(t, r)
	})
}

// sample returns the path of a file that is stored for the release.
func (r release) sample(name string) string { return filepath.Join("testdata", string(r), name) }

// lastRelease returns the last release in the table of releases.
func lastRelease(t *testing.T) release {
	_, commit := lastRow(t)
	return commit
}

// lastRow returns the last row of the table of releases that has a commit.
func lastRow(t *testing.T) (number string, commit release) {
	const page = "docs/reference/compatibility.md"
	row := regexp.MustCompile("(?m)^\\| ([0-9.]+) \\| `([0-9a-f]+)` \\|$")
	var listed []release
	for _, cells := range row.FindAllStringSubmatch(read(t, root(t), page), -1) {
		number, commit = cells[1], release(cells[2])
		listed = append(listed, commit)
	}
	if stored := releases(t); !slices.Equal(slices.Sorted(slices.Values(listed)), stored) {
		t.Fatalf("%s lists the releases %v, want those in testdata: %v", page, listed, stored)
	}
	return number, commit
}

// source returns the directory with the files of the release.
func (r release) source(t *testing.T) string {
	t.Helper()
	testenv.Needs(t, "the last release")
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

// program returns the path of the release's ackproxy.
func (r release) program(t *testing.T) string {
	t.Helper()
	source := r.source(t)
	dir, err := kafka.Cached("release-"+string(r)+"-ackproxy", func(dir string) error {
		return kafka.Run(t.Context(), "go", "build", "-C", source, "-buildvcs=false", "-ldflags=-w", "-o", dir,
			"./cmd/ackproxy")
	})
	check(t, err)
	return filepath.Join(dir, "ackproxy")
}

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

// jsonFields returns the fields in a stream of JSON values.
func jsonFields(t *testing.T, text string) set {
	fields := set{}
	for d := json.NewDecoder(strings.NewReader(text)); d.More(); {
		var value any
		check(t, d.Decode(&value))
		walk(value, "", func(path string, object map[string]any, key string) {
			if fields[path] = true; object[key] != nil {
				fields[fmt.Sprintf("%s as %T", path, object[key])] = true
			}
		})
	}
	return fields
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
