// Package testenv is for tests that run other programs: it leaves them out under -short, and keeps the test cache
// correct. It also shortens tests for the check before a merge.
package testenv

import (
	"errors"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
)

// SkipPrefix begins the message of a test that is left to "make test-all". The summary of a run looks for it.
const SkipPrefix = "left out: needs "

// Needs marks a test that needs more than Go, git and make, such as "Kafka" or "Chromium". Under -short, it skips the
// test. Otherwise the test runs, and must fail if the tool is missing.
func Needs(t testing.TB, tool string) {
	t.Helper()
	if testing.Short() {
		t.Skip(SkipPrefix + tool)
	}
	Track(t)
}

// Quick reports whether this run guards only a merge: $QUICK is 1. It still has real Kafka and all other tools.
// Any other value runs all tests, so that QUICK=0 or QUICK=no leaves nothing out.
func Quick() bool { return os.Getenv("QUICK") == "1" }

// BeforeRelease leaves a slow test out of a quick run, and says what it needs. A test is no candidate if only it shows
// that traffic or stored data are safe.
func BeforeRelease(t testing.TB, needs string) {
	t.Helper()
	if Quick() {
		t.Skip(SkipPrefix + needs)
	}
}

// Rounds returns how often a test repeats something: all times, or fewer under -short and in a quick run.
func Rounds(all, fewer int) int {
	if testing.Short() || Quick() {
		return fewer
	}
	return all
}

// InTurn returns the variants that one round of a test tries: all of them, or only the one whose turn it is, wherever
// Rounds would return fewer rounds.
func InTurn[T any](variants []T, round int) []T {
	if testing.Short() || Quick() {
		return []T{variants[round%len(variants)]}
	}
	return variants
}

// Go returns a command of the Go tool, for a test that builds or runs a program of this module.
func Go(t testing.TB, args ...string) *exec.Cmd {
	t.Helper()
	Track(t)
	return exec.CommandContext(t.Context(), "go", args...)
}

// Track calls TrackSources, and ends the test if that fails.
func Track(t testing.TB) {
	t.Helper()
	if err := TrackSources(); err != nil {
		t.Fatal(err)
	}
}

// TrackSources makes the cached result of the running test depend on the sources of the checkout. "go test" notices
// only the files that the test process itself uses, and not those that a compiler or another child process reads.
//
// It has no effect in TestMain before m.Run, because "go test" does not record files yet.
func TrackSources() error {
	root, err := Root()
	if err != nil {
		return err
	}

	// Opening a directory is enough: "go test" then compares the name, size and time of all its entries.
	return filepath.WalkDir(root, func(path string, d fs.DirEntry, err error) error {
		switch {
		case errors.Is(err, fs.ErrNotExist): // a temporary directory of another test
			return nil
		case err == nil && d.IsDir() && path != root && isNonSourceDir(d.Name()):
			return fs.SkipDir
		}
		return err
	})
}

// isNonSourceDir reports whether no program is built from a directory. A test that uses the manual reads it by itself.
func isNonSourceDir(dir string) bool {
	return strings.HasPrefix(dir, ".") || dir == "docs" || dir == "bin" || dir == "dist" || dir == "node_modules"
}

// startDir is read before a test can change the working directory.
var startDir, errStartDir = os.Getwd()

// Root returns the directory of the checkout.
func Root() (string, error) { return findRoot() }

var findRoot = sync.OnceValues(func() (string, error) {
	for dir := startDir; dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		if _, err := os.Stat(filepath.Join(dir, "go.mod")); err == nil {
			return dir, nil
		}
	}
	return "", errors.Join(errors.New("no go.mod above the working directory"), errStartDir)
})
