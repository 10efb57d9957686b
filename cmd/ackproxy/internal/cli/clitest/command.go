package clitest

import (
	"bytes"
	"os"
	"os/exec"
	"strings"
	"testing"
)

// Command returns ackproxy with these arguments. It does not inherit settings from the environment.
func Command(t testing.TB, args ...string) *exec.Cmd {
	t.Helper()
	cmd := exec.Command(os.Args[0], args...)
	for _, kv := range os.Environ() {
		if !strings.HasPrefix(kv, "ACKPROXY_") {
			cmd.Env = append(cmd.Env, kv)
		}
	}
	cmd.Env = append(cmd.Env, "TEST_AS_ACKPROXY=1")
	cmd.Dir = t.TempDir()
	return cmd
}

// Result is the result of a command.
type Result struct {
	Status   int
	Out, Err string
}

// InProcess runs a command in this process, in its own directory and without settings from the environment.
func InProcess(t *testing.T, args ...string) Result {
	t.Helper()
	for _, kv := range os.Environ() {
		if name, _, _ := strings.Cut(kv, "="); strings.HasPrefix(name, "ACKPROXY_") {
			t.Setenv(name, "") // restored after the test
			os.Unsetenv(name)
		}
	}
	t.Chdir(t.TempDir())
	var out, errs bytes.Buffer
	status := Execute(args, strings.NewReader(""), &out, &errs)
	return Result{Status: status, Out: out.String(), Err: errs.String()}
}
