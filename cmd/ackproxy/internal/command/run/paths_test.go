package run

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/clitest"
	"github.com/ackproxy/ackproxy/internal/testkit"
)

func wantOutput(t *testing.T, cmd *exec.Cmd, wantStatus int, wantText string) {
	t.Helper()
	out, _ := cmd.CombinedOutput() // the status says more than the error
	if status := cmd.ProcessState.ExitCode(); status != wantStatus || !strings.Contains(string(out), wantText) {
		t.Errorf("%q: got status %d and %s; want %d and %q", cmd.Args[1:], status, out, wantStatus, wantText)
	}
}

func TestPathsThatNoShellHasReplaced(t *testing.T) {
	t.Parallel()
	for path, want := range map[string]string{
		`C:\ackproxy\state`: "is a path of Windows",
		"~/state":           "begins with ~",
		"$HOME/state":       "has a variable",
		"${HOME}/state":     "has a variable",
		"a/$(POD)":          "has a variable",
		`"/var/state"`:      "has quotes",
		`'state'`:           "has quotes",
	} {
		dir := t.TempDir()
		withState := func(args ...string) *exec.Cmd {
			cmd := clitest.Command(t, args...)
			cmd.Dir = dir
			cmd.Env = append(cmd.Env, "ACKPROXY_STATE_DIR="+path)
			return cmd
		}

		wantOutput(t, withState("validate"), 2, want)
		if t.Failed() {
			return // "run" would not end
		}
		wantOutput(t, withState("run"), 2, want)
		wantOutput(t, clitest.Command(t, "run", "--audit", "file:"+path), 2, want)
		wantOutput(t, withState("dlq", "inspect", "--command-config", os.DevNull, "--bootstrap-server", clitest.Cluster(t)), 0, "")

		if err := os.MkdirAll(filepath.Join(dir, path), 0o700); err != nil {
			t.Fatal(err)
		}
		wantOutput(t, withState("validate"), 0, "ok")
		inside := clitest.ConfigFile(t, fmt.Sprintf("audit: {sinks: [%q]}", "file:"+path+"/audit.jsonl"))
		wantOutput(t, withState("validate", "-c", inside), 0, "ok")
	}

	for _, path := range []string{"a~b/state~", "Worker$/state", "bob's", "$${literal}"} {
		file := clitest.ConfigFile(t, fmt.Sprintf("state: {dir: %q}", path))
		wantOutput(t, clitest.Command(t, "validate", "-c", file), 0, "ok")
	}
}

// Only root can leave files of another user. Without root, the files are the user's own, and chown would not help.
func TestFilesOfARunAsRoot(t *testing.T) {
	t.Parallel()
	dir := testkit.ShortTempDir(t)
	state, log, binary := dir+"/my state", dir+"/audit.jsonl", dir+"/ackproxy"
	self, err := os.ReadFile(os.Args[0])
	testkit.WriteProgram(t, binary, self)
	err = errors.Join(err, os.Chmod(dir, 0o777), os.Chmod(binary, 0o755), os.Mkdir(state, 0o500),
		os.WriteFile(log, nil, 0o400), os.WriteFile(log+".1", nil, 0o400))
	if err != nil {
		t.Fatal(err)
	}

	cmd := clitest.Command(t, "run", "--listen", "127.0.0.1:0", "--admin", "none", "--upstream", testkit.UnusedAddress(t),
		"--state", "my state", "--audit", "file:"+log)
	cmd.Path = binary
	cmd.Dir = dir
	want := "check the permissions"
	if os.Geteuid() == 0 {
		cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: 65534, Gid: 65534}}
		want = fmt.Sprintf("chown -R 65534:65534 %s %[1]s.1 '%s'", log, state)
	}
	cmd.Env = append(cmd.Env, "ACKPROXY_LOG_LEVEL=error")
	wantOutput(t, cmd, 1, want)

	if info, err := os.Stat(state); err != nil || int(info.Sys().(*syscall.Stat_t).Uid) != os.Geteuid() {
		t.Errorf("got %v, %v; want the earlier owner", info, err)
	}
}

// Only root can make files of a third user. Without root, they are the user's own, and get no chown either.
func TestFilesOfTheServiceGetNoChown(t *testing.T) {
	t.Parallel()
	dir := testkit.ShortTempDir(t)
	state, binary := dir+"/state", dir+"/ackproxy"
	self, err := os.ReadFile(os.Args[0])
	testkit.WriteProgram(t, binary, self)
	err = errors.Join(err, os.Chmod(dir, 0o777), os.Chmod(binary, 0o755), os.Mkdir(state, 0o500))

	cmd := clitest.Command(t, "run", "--listen", "127.0.0.1:0", "--admin", "none", "--upstream", testkit.UnusedAddress(t),
		"--state", state)
	cmd.Path = binary
	cmd.Dir = dir
	want := "check the permissions"
	if os.Geteuid() == 0 {
		err = errors.Join(err, os.Chown(state, 65533, 65533))
		cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: 65534, Gid: 65534}}
		want = "run this command as that user"
	}
	if err != nil {
		t.Fatal(err)
	}
	wantOutput(t, cmd, 1, want)
}
