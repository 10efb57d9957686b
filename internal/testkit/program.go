package testkit

import (
	"os"
	"syscall"
	"testing"
)

// WriteProgram writes a file that only its owner may use, and that can be run at once.
//
// A child that another test starts has a copy of every open file until it executes its own program. The kernel refuses
// to run a file that is open for writing. So no child starts while this one is open.
func WriteProgram(t testing.TB, path string, content []byte) {
	t.Helper()
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
	if err := os.WriteFile(path, content, 0o700); err != nil {
		t.Fatal(err)
	}
}
