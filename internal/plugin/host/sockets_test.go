//go:build unix

package host

import (
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"
)

// Any TMPDIR works, and no path is longer than macOS allows. 49 bytes are usual there.
func TestLongTemporaryDirectory(t *testing.T) {
	s := spec(t, "sdk", nil)
	s.SocketDir = ""
	base, err := os.MkdirTemp("/tmp", "")
	if err != nil {
		t.Fatal(err)
	}
	defer os.RemoveAll(base)

	for _, length := range []int{49, maxSocketDir, maxSocketDir + 1, 120} {
		t.Run(strconv.Itoa(length), func(t *testing.T) {
			dir := filepath.Join(base, strings.Repeat("x", length-len(base)-1))
			if err := os.Mkdir(dir, 0o700); err != nil {
				t.Fatal(err)
			}

			t.Setenv("TMPDIR", dir)
			p := start(t, s)
			if inside := strings.HasPrefix(p.socketDir.dir, dir); inside != (length <= maxSocketDir) {
				t.Errorf("the sockets are in %s, want TMPDIR only if it is short enough", p.socketDir.dir)
			}

			found, _ := filepath.Glob(p.socketDir.dir + "/*/plugin*")
			if len(found) != 1 || len(found[0]) > 103 {
				t.Errorf("sockets: got %q, want one path of at most 103 bytes", found)
			}
		})
	}
}

// A host removes the directories of killed hosts. It leaves those of running hosts, new ones, and other files.
func TestOldSocketsAreRemoved(t *testing.T) {
	t.Parallel()
	dir, err := os.MkdirTemp("", "s") // the path of t.TempDir is too long for sockets
	if err != nil {
		t.Fatal(err)
	}
	defer os.RemoveAll(dir)

	within := func(parts ...string) string { return filepath.Join(append([]string{dir}, parts...)...) }
	lay := func(name string) {
		if err := os.MkdirAll(within(name, "plugin-dir1"), 0o700); err != nil {
			t.Fatal(err)
		}
		l, err := net.Listen("unix", within(name, "plugin-dir1", "plugin1"))
		if err != nil {
			t.Fatal(err)
		}
		l.(*net.UnixListener).SetUnlinkOnClose(false)
		l.Close()
	}

	for _, name := range []string{"ackproxy-1", "ackproxy-2", "ackproxy-3", "ackproxy-backup", "other-4"} {
		lay(name)
	}

	if err := os.WriteFile(within("ackproxy-3", "notes"), nil, 0o600); err != nil {
		t.Fatal(err)
	}

	living, err := newLockedSocketDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	if all, _ := os.ReadDir(dir); len(all) != 6 {
		t.Errorf("directories: got %v, want all 6 recent ones kept", all)
	}

	ours, err := lockDir(within("ackproxy-2"))
	if err != nil {
		t.Fatal(err)
	}
	defer ours.Close()

	removeStaleSocketDirs(dir, time.Now().Add(time.Hour))
	for name, want := range map[string]bool{
		"ackproxy-1":                          false,
		"ackproxy-2/plugin-dir1/plugin1":      true,
		"ackproxy-3/notes":                    true,
		"ackproxy-3/plugin-dir1":              false,
		"ackproxy-backup/plugin-dir1/plugin1": true,
		"other-4/plugin-dir1/plugin1":         true,
		filepath.Base(living.dir):             true,
	} {
		if _, err := os.Lstat(within(name)); (err == nil) != want {
			t.Errorf("%s is there: %v, want %v", name, err == nil, want)
		}
	}

	for range 2 {
		if err := living.remove(); err != nil {
			t.Error(err)
		}
	}

	if _, err := os.Stat(living.dir); err == nil {
		t.Error("its own folder is left")
	}
}
