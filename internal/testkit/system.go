package testkit

import (
	"net"
	"os"
	"path/filepath"
	"testing"
)

// LoopbackHost returns the preferred loopback address if this system can listen on it, and otherwise 127.0.0.1. Linux
// has all of 127.0.0.0/8, but macOS has only 127.0.0.1.
func LoopbackHost(preferred string) string {
	socket, err := net.ListenPacket("udp4", preferred+":0")
	if err != nil {
		return "127.0.0.1"
	}
	socket.Close()
	return preferred
}

// ShortTempDir is like t.TempDir, but the path has no symbolic links and leaves room for Unix sockets, whose paths are
// limited to about 100 bytes. TMPDIR guarantees neither.
func ShortTempDir(t testing.TB) string {
	t.Helper()
	dir, err := os.MkdirTemp("/tmp", "test")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	resolved, err := filepath.EvalSymlinks(dir)
	if err != nil {
		t.Fatal(err)
	}
	return resolved
}
