package testkit

import (
	"fmt"
	"os"
	"strings"
	"syscall"
)

// HasExited reports whether a process has exited. On Linux that includes zombies, because a container may have no
// process that reaps them.
func HasExited(pid int) bool {
	process, err := os.FindProcess(pid)
	if err != nil {
		return true
	}
	defer process.Release()
	if process.Signal(syscall.Signal(0)) != nil {
		return true
	}
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	return err == nil && strings.Contains(string(stat), ") Z ")
}
