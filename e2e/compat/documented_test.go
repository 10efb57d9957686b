package compat

import (
	"bytes"
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/ackproxy/ackproxy/e2e/kafka"
	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/internal/testkit/testenv"
)

// TestDocumentedPrograms runs the Python package "documented", and makes a subtest of each program that it has tried.
func TestDocumentedPrograms(t *testing.T) {
	t.Parallel()
	testenv.Needs(t, "Python, OpenSSL and Helm")
	venv, err := kafka.Venv(t.Context(), filepath.Join(root(t), "examples/plugin-python/requirements.txt"))
	check(t, err)
	helm := strings.TrimSpace(output(t, root(t), ".ci/tool", "-n", "helm"))

	work := t.TempDir()
	check(t, os.Chmod(work, 0o700)) // ackproxy refuses a plugin in a directory that others can write to
	check(t, os.Symlink(upgraded(t), filepath.Join(work, "release")))
	check(t, os.Mkdir(filepath.Join(work, "bin"), 0o700))
	check(t, os.Symlink(current(t), filepath.Join(work, "bin/ackproxy")))
	check(t, os.Symlink(lastRelease(t).program(t), filepath.Join(work, "bin/released-ackproxy")))
	check(t, os.Symlink(helm, filepath.Join(work, "bin/helm")))

	var log bytes.Buffer
	cmd := exec.CommandContext(t.Context(), "python3", "-B", "-m", "documented")
	cmd.Dir, cmd.Stderr = work, &log
	cmd.Env = append(cmd.Environ(),
		"PYTHONPATH="+filepath.Join(root(t), "e2e/compat"),
		"COMPAT_CHECKOUT="+root(t),
		"COMPAT_VENV="+venv,
		"COMPAT_FIRST_PORT="+strconv.Itoa(testkit.Ports(t, 8)))
	results, err := cmd.Output()
	if err != nil || len(results) == 0 {
		t.Errorf("the check has not run to its end: %v", err)
	}

	programs, holding := lines(string(results)), 0
	for _, line := range programs {
		var result struct{ Name, Problem string }
		check(t, json.Unmarshal([]byte(line), &result))
		if result.Problem == "" {
			holding++
		}
		t.Run(strings.ReplaceAll(result.Name, "/", " "), func(t *testing.T) {
			if result.Problem != "" {
				t.Error(result.Problem)
			}
		})
	}

	t.Logf("%d of %d documented programs hold", holding, len(programs))
	if t.Failed() {
		t.Logf("standard error of the check and its servers:\n%s", &log)
	}
}

// TestUpgradeStepsAreInChangelog checks that users are told of each deliberate break.
func TestUpgradeStepsAreInChangelog(t *testing.T) {
	t.Parallel()
	nextRelease := strings.Split(read(t, root(t), "CHANGELOG.md"), "\n## ")[1]
	for _, patch := range upgradePatches(t) {
		firstLine, _, _ := strings.Cut(read(t, patch), "\n")
		step, found := strings.CutPrefix(firstLine, "Step: ")
		if !found || strings.TrimSpace(step) == "" {
			t.Errorf(`%s begins with %q, want "Step: " and the changelog's sentence`, patch, firstLine)
		} else if !strings.Contains(nextRelease, step) {
			t.Errorf("the changelog's first section lacks the step of %s: %s", patch, step)
		}
	}
}

// upgradePatches returns the paths of the deliberate breaks since the last release.
func upgradePatches(t *testing.T) []string {
	patches, err := filepath.Glob(filepath.Join(root(t), "e2e/compat/documented/upgrades/*"))
	check(t, err)
	return patches
}

// upgraded returns a copy of the last release's files, after each upgrade step. Its directory "user" has the programs
// and names that cannot be taken from the manual by a script.
func upgraded(t *testing.T) string {
	last, dir := lastRelease(t), t.TempDir()
	check(t, os.CopyFS(dir, os.DirFS(last.source(t))))
	check(t, os.CopyFS(filepath.Join(dir, "user"), os.DirFS("documented/testdata/user")))
	for _, list := range []string{"metrics.txt", "routes.txt"} {
		write(t, filepath.Join(dir, "user", list), read(t, last.sample(list)))
	}

	output(t, dir, "git", "init", "-q") // within another repository, git apply would skip every file
	for _, patch := range upgradePatches(t) {
		output(t, dir, "git", "apply", patch)
	}
	return dir
}
