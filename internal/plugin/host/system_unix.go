//go:build unix

package host

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"syscall"
)

func checkPlatformSupported() error { return nil }

// checkNotWritableByOthers refuses files that other users can write to, except root. A directory with the sticky bit is
// fine, because others cannot replace our files in it.
func checkNotWritableByOthers(path string, info fs.FileInfo) error {
	if s, ok := info.Sys().(*syscall.Stat_t); ok && s.Uid != 0 && int(s.Uid) != os.Geteuid() {
		return fmt.Errorf("%s belongs to user %d; it must belong to root or to the user that runs ackproxy (%d)",
			path, s.Uid, os.Geteuid())
	}
	if info.Mode()&0o022 != 0 && !(info.IsDir() && info.Mode()&fs.ModeSticky != 0) {
		return fmt.Errorf("other users can write to %s (%v): run chmod go-w %s", path, info.Mode(), path)
	}
	return nil
}

// useOwnProcessGroup gives the process its own group. A Ctrl-C for ackproxy does not reach it, and it can be killed
// together with its child processes.
func useOwnProcessGroup(cmd *exec.Cmd) {
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	dieWithThread(cmd.SysProcAttr)
}

// killProcessGroup kills the process and its child processes.
func killProcessGroup(pid int) { _ = syscall.Kill(-pid, syscall.SIGKILL) }

// lockDir locks a directory. The lock ends when the result is closed, or with the process.
func lockDir(path string) (*os.File, error) {
	d, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	if err := syscall.Flock(int(d.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); err != nil {
		return nil, errors.Join(err, d.Close())
	}
	return d, nil
}
