package validate

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/clitest"
)

// A file in a directory such as /var/log can be written, but not renamed.
func TestFileThatCannotBeRotated(t *testing.T) {
	dir, err := os.MkdirTemp("", "log") // another user must be able to reach it
	if err != nil {
		t.Fatal(err)
	}
	defer os.RemoveAll(dir)
	defer os.Chmod(dir, 0o700)

	log, config, program := filepath.Join(dir, "audit.jsonl"), filepath.Join(dir, "config.yaml"),
		filepath.Join(dir, "ackproxy")
	os.WriteFile(log, nil, 0o666)
	os.WriteFile(config, []byte("audit: {sinks: [{type: file, path: "+log+", rotate: {}}]}\n"), 0o644)

	self, err := os.ReadFile(os.Args[0])
	if err != nil {
		t.Fatal(err)
	}

	os.WriteFile(program, self, 0o755)
	validate := func() ([]byte, error) {
		cmd := clitest.Command(t, "validate", "-c", config)
		cmd.Dir = dir
		if os.Geteuid() == 0 { // root may write every directory
			cmd.Path = program
			cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: 65534, Gid: 65534}}
		}
		return cmd.CombinedOutput()
	}

	for _, c := range []struct {
		dir, file os.FileMode
		warning   string
	}{{0o777, 0o666, ""}, {0o555, 0o666, "cannot be rotated"}, {0o777, 0o444, "cannot be written"}} {
		os.Chmod(dir, c.dir)
		os.Chmod(log, c.file)
		out, err := validate()
		if err != nil || strings.Contains(string(out), log+" "+c.warning) != (c.warning != "") {
			t.Errorf("want the warning of %+v, got error %v: %s", c, err, out)
		}
		// The default is in the working directory.
		if strings.Contains(string(out), "ackproxy-state cannot be written") != (c.dir == 0o555) {
			t.Errorf("%+v: want a warning about state.dir only in a read-only directory, got %s", c, out)
		}
	}

	// An earlier run as another user has left its journal.
	os.Chmod(dir, 0o777)
	journal := filepath.Join(dir, "ackproxy-state", "audit")
	if err := errors.Join(os.MkdirAll(journal, 0o755), os.Chmod(filepath.Dir(journal), 0o777),
		os.Chmod(journal, 0o555)); err != nil {
		t.Fatal(err)
	}
	if out, err := validate(); err != nil ||
		!strings.Contains(string(out), "ackproxy-state/audit cannot be written by this user") {
		t.Errorf("want a warning about ackproxy-state/audit, got error %v: %s", err, out)
	}
}

func TestAuditFileWithoutItsDirectory(t *testing.T) {
	dir := t.TempDir()
	for sub, warns := range map[string]bool{
		"":               false,
		"/missing":       true,
		"/lib":           false,
		"/lib/state":     false,
		"/lib/state/log": true,
	} {
		config := clitest.ConfigFile(t,
			"state: {dir: "+dir+"/lib/state}\naudit: {sinks: [{type: file, path: "+dir+sub+"/audit.jsonl}]}\n")
		r := clitest.InProcess(t, "validate", "-c", config)
		if r.Status != 0 || strings.Contains(r.Err, "the directory "+dir+sub+" does not exist") != warns {
			t.Errorf("%q: got %+v, want status 0, and a warning: %t", sub, r, warns)
		}
	}
}

func TestAuditPathIsNoFile(t *testing.T) {
	dir := t.TempDir()
	if err := errors.Join(os.Symlink("gone/audit.jsonl", dir+"/dangling"),
		os.Symlink("audit.jsonl", dir+"/new")); err != nil {
		t.Fatal(err)
	}

	for name, want := range map[string]string{
		"":          "is a directory",
		"/dangling": "gone, which does not exist",
		"/new":      "",
	} {
		r := clitest.InProcess(t, "validate", "-c",
			clitest.ConfigFile(t, "audit: {sinks: [{type: file, path: "+dir+name+"}]}\n"))
		if r.Status != 0 || !strings.Contains(r.Err, want) || want == "" && r.Err != "" {
			t.Errorf("%q: got %+v, want status 0 and the warning %q", name, r, want)
		}
	}
}
