//go:build dist

// Package packaging tests what "make dist" has built, outside the checkout. Run it with "make test-dist".
package packaging

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"testing"
)

func TestChecksums(t *testing.T) {
	checked := run(t, "../dist", "sha256sum", "-c", "checksums.txt")
	for _, pattern := range []string{"*_linux_ARCH.tar.gz", "*_ARCH.deb", "*_ARCH.rpm", "*_image_ARCH.tar", "ackproxy-[0-9]*.tgz", "ackproxy-inject-*.tgz"} {
		if name := filepath.Base(artifact(t, pattern)); !strings.Contains(checked, name) {
			t.Errorf("%s has no checksum", name)
		}
	}
}

// TestVersions checks that "make dist" without VERSION gives all files the version of the charts. tryProgram checks the
// programs in them.
func TestVersions(t *testing.T) {
	version := release(t)
	for _, name := range []string{"ackproxy_V_linux_ARCH.tar.gz", "ackproxy_V_linux_ARCH.rpm", "ackproxy_V_image_ARCH.tar"} {
		artifact(t, strings.Replace(name, "V", version, 1))
	}
	if got := run(t, ".", "dpkg-deb", "--field", artifact(t, "*_ARCH.deb"), "Version"); got != version+"\n" {
		t.Errorf("the deb has the version %q, want %s", got, version)
	}
	for _, chart := range []string{"ackproxy", "ackproxy-inject"} {
		text := run(t, ".", "tar", "-xOf", artifact(t, chart+"-"+version+".tgz"), chart+"/Chart.yaml")
		if !strings.Contains(text, "\nappVersion: "+version+"\n") {
			t.Errorf("the chart %s is not for %s:\n%s", chart, version, text)
		}
	}
}

// release returns the version of the charts in the checkout.
func release(t *testing.T) string {
	return strings.TrimSpace(run(t, "..", "sed", "-n", "s/^version: //p", "helm/ackproxy/Chart.yaml"))
}

func TestArchive(t *testing.T) {
	dir := t.TempDir()
	run(t, dir, "tar", "xf", artifact(t, "*_linux_ARCH.tar.gz"))
	tryProgram(t, dir+"/ackproxy")
}

func TestDeb(t *testing.T) {
	dir := t.TempDir()
	run(t, dir, "dpkg-deb", "-x", artifact(t, "*_ARCH.deb"), ".")
	_, start, _ := strings.Cut(run(t, dir, "grep", "^ExecStart=", "usr/lib/systemd/system/ackproxy.service"), "=")
	command := strings.Fields(start)
	tryProgram(t, dir+command[0])
	t.Run("deb", func(t *testing.T) { tryStockPlugins(t, dir+command[0]) })
	run(t, dir, "sed", "-i", "s|/var/l../ackproxy|.|", dir+command[3]) // systemd would create these directories
	// The installation would create the rules file, as TestRulesFileOfTheDeb checks.
	run(t, dir, "sh", "-c", "echo 'rules: []' > etc/ackproxy/rules.yaml")
	run(t, dir, "sed", "-i", "s|^rules: |&"+dir+"|", dir+command[3])
	run(t, dir, dir+command[0], "validate", "-c", dir+command[3])
	run(t, dir, "bash", "-ec", "usr/bin/kubectl-ackproxy | grep 'kubectl ackproxy COMMAND'")
	run(t, dir, "bash", "-ec", "source usr/share/bash-completion/completions/ackproxy; complete -p ackproxy")
}

func TestImage(t *testing.T) {
	archive, root := t.TempDir(), t.TempDir()
	run(t, archive, "tar", "xf", artifact(t, "*_image_ARCH.tar"))
	var manifest []struct {
		Config string
		Layers []string
	}
	decode(t, run(t, archive, "cat", "manifest.json"), &manifest)
	run(t, archive, "tar", "xf", manifest[0].Layers[0], "-C", root)
	var image struct {
		Config struct {
			Entrypoint, Cmd, Env  []string
			User, WorkingDir      string
			Volumes, ExposedPorts map[string]any
		}
	}
	decode(t, run(t, archive, "cat", manifest[0].Config), &image)
	c := image.Config
	keys := func(m map[string]any) string { return strings.Join(slices.Sorted(maps.Keys(m)), " ") }
	want := fmt.Sprintf("VOLUME %s WORKDIR %s USER %s ENV %s EXPOSE %s ENTRYPOINT %q CMD %q", keys(c.Volumes), c.WorkingDir, c.User,
		strings.Join(c.Env, ` \ `), strings.ReplaceAll(keys(c.ExposedPorts), "/tcp", ""), c.Entrypoint, c.Cmd)
	if dockerfile := strings.Fields(run(t, "..", "grep", "-v", "^#", "Dockerfile")); !strings.HasSuffix(strings.Join(dockerfile, " "), want) {
		t.Errorf("the Dockerfile does not end with the settings of the image: %s", want)
	}
	tryProgram(t, root+c.Entrypoint[0])
	t.Run("image", func(t *testing.T) { tryStockPlugins(t, root+c.Entrypoint[0]) })
	if os.Geteuid() == 0 { // root can also run it as a container does: as its user, and with only its files
		cmd := exec.CommandContext(t.Context(), c.Entrypoint[0], "demo", "--once")
		cmd.Dir, cmd.Env = c.WorkingDir, c.Env
		cmd.SysProcAttr = &syscall.SysProcAttr{Chroot: root, Credential: &syscall.Credential{Uid: 1337, Gid: 1337}}
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Errorf("%v\n%s", err, out)
		}
	}
}

// TestGoInstall installs the last commit as a module. git reads a local repository instead of the module's address.
func TestGoInstall(t *testing.T) {
	const module = "github.com/ackproxy/ackproxy"
	dir, repository := t.TempDir(), t.TempDir()
	run(t, repository, "git", "init", "--bare", "--initial-branch=main")
	run(t, "..", "git", "push", "--no-verify", repository, "HEAD:refs/heads/main")
	run(t, dir, "env", "GOBIN="+dir, "GOPRIVATE="+module, "CGO_ENABLED=0", "GIT_CONFIG_COUNT=1",
		"GIT_CONFIG_KEY_0=url.file://"+repository+".insteadOf", "GIT_CONFIG_VALUE_0=https://"+module, "GIT_ALLOW_PROTOCOL=file",
		"go", "install", "-trimpath", module+"/cmd/ackproxy@main")
	tryProgram(t, dir+"/ackproxy")
}

func tryProgram(t *testing.T, path string) {
	t.Helper()
	commit := run(t, "..", "git", "rev-parse", "HEAD")[:12]
	if version := run(t, t.TempDir(), path, "version"); !strings.Contains(version, "commit "+commit) {
		t.Errorf("not built from %s:\n%s", commit, version)
	}
	if got, want := run(t, t.TempDir(), path, "--version"), "ackproxy version "+release(t)+"\n"; got != want {
		t.Errorf("the program says %q, want %q", got, want)
	}
	t.Log(run(t, t.TempDir(), path, "demo", "--once", "-o", "json"))
}

// artifact returns the one file in dist that matches. ARCH stands for this processor.
func artifact(t *testing.T, pattern string) string {
	t.Helper()
	pattern, _ = filepath.Abs("../dist/" + strings.ReplaceAll(pattern, "ARCH", runtime.GOARCH))
	found, _ := filepath.Glob(pattern)
	if len(found) != 1 {
		t.Fatalf("%s matches %q: run make dist", pattern, found)
	}
	return found[0]
}

func run(t *testing.T, dir, program string, args ...string) string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), program, args...)
	cmd.Dir = dir
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v\n%s", cmd, err, out)
	}
	return string(out)
}

func decode(t *testing.T, text string, to any) {
	t.Helper()
	if err := json.Unmarshal([]byte(text), to); err != nil {
		t.Fatal(err)
	}
}
