package clitest

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/ackproxy/ackproxy/internal/certs/certgen"
)

// UseUTF8 makes the output use long dashes.
func UseUTF8(t *testing.T) {
	t.Setenv("LC_ALL", "C.UTF-8")
}

// RunWithStdin runs a command with in as standard input.
func RunWithStdin(in string, args ...string) Result {
	var out, errs bytes.Buffer
	status := Execute(args, strings.NewReader(in), &out, &errs)
	return Result{Status: status, Out: out.String(), Err: errs.String()}
}

// TroubleLog returns the log of a record that went to three members: one was killed, one was too late, and one rejected
// it.
func TroubleLog(t *testing.T) string {
	t.Helper()
	b, err := os.ReadFile(Path("cmd/ackproxy/testdata/trouble.jsonl"))
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

// Keys writes a certificate into its own directory.
func Keys(t *testing.T, pair certgen.Pair) (dir string) {
	t.Helper()
	dir = t.TempDir()
	if err := pair.Write(dir); err != nil {
		t.Fatal(err)
	}
	return dir
}

// ConfigFile writes a configuration and returns its path.
func ConfigFile(t *testing.T, text string) string {
	t.Helper()
	file := filepath.Join(t.TempDir(), "c.yaml")
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return file
}
