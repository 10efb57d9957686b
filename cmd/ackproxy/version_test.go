package main

import (
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/buildinfo"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/clitest"
)

// ownVersion matches the places where a file names the version of this checkout: in an image, a package, a chart or a
// variable. The first group is the text before the number.
var ownVersion = regexp.MustCompile(`(?m)(ackproxy[:_-]|ackproxy-inject-|IMAGE:|\bVERSION=|image\.tag=|^version: |^appVersion: |^version = ")\d+\.\d+\.\d+`)

// versionedFiles must name the version. Pages of the manual may.
var versionedFiles = []string{
	"helm/ackproxy/Chart.yaml", "helm/ackproxy-inject/Chart.yaml", "Dockerfile", "plugins/python/pyproject.toml",
	"cmd/ackproxy/internal/inject/sidecar.yaml", "e2e/k8s/life_test.go", "e2e/k8s/node/node_test.go",
	"e2e/k8s/node/playground_test.go", "e2e/k8s/node/oncall_test.go", "e2e/k8s/node/rules_test.go",
}

// TestOneVersion compares the version in the charts, the packages and the manual with that of the program. With -update
// it writes that version into them.
func TestOneVersion(t *testing.T) {
	t.Parallel()
	for _, file := range versionedFiles {
		if !ownVersion.MatchString(readFromRoot(t, file)) {
			t.Errorf("%s names no version", file)
		}
	}

	for _, file := range append(manualPages(t), versionedFiles...) {
		if file == "CHANGELOG.md" || file == "docs/reference/compatibility.md" { // they are about earlier releases, too
			continue
		}
		text := readFromRoot(t, file)
		if want := ownVersion.ReplaceAllString(text, "${1}"+buildinfo.Release); want != text {
			compareDocument(t, "../../"+file, want)
		}
	}
}

func TestVersionOfProgram(t *testing.T) {
	if r := clitest.InProcess(t, "version"); !strings.HasPrefix(r.Out, "ackproxy "+buildinfo.Release+"\n") {
		t.Errorf("ackproxy version: got\n%s\nwant release %s", r.Out, buildinfo.Release)
	}
}

func TestVersionOfBuildsAndRelease(t *testing.T) {
	t.Parallel()
	// The variables of a make that runs this test must not reach the inner one.
	out, err := exec.CommandContext(t.Context(), "env", "-u", "MAKEFLAGS", "-u", "VERSION", "make", "-C", "../..", "-n",
		"build", "dist").CombinedOutput()
	for _, want := range []string{"-X main.version=" + buildinfo.Release + " ",
		"DIST_VERSION=" + buildinfo.Release + " "} {
		if err != nil || !strings.Contains(string(out), want) {
			t.Errorf("make does not use %q: %v\n%s", want, err, out)
		}
	}

	if first := regexp.MustCompile(`(?m)^## (\S+)`).
		FindStringSubmatch(readFromRoot(t, "CHANGELOG.md")); first[1] != buildinfo.Release {
		t.Errorf("first release in the changelog: got %s, want %s", first[1], buildinfo.Release)
	}
	if !strings.Contains(readFromRoot(t, "docs/reference/compatibility.md"), "\n| "+buildinfo.Release+" |") {
		t.Errorf("the table of releases in docs/reference/compatibility.md lacks %s", buildinfo.Release)
	}
}
