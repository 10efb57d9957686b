package main

import (
	"fmt"
	"os"
	"runtime"

	"golang.org/x/sys/unix"
)

// fencedVariable is set in a program that runs in its own network namespace.
const fencedVariable = "BENCH_FENCED"

// fence moves the program to a new network namespace that has only a loopback interface. For that, it starts the
// program again with the same arguments. It returns only if that fails. All processes of a run are in this namespace.
// So their ports cannot conflict with others, no firewall rules affect them, and a contender that listens on all
// addresses cannot be reached from outside. This needs root.
func fence() error {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	if err := unix.Unshare(unix.CLONE_NEWNET); err != nil {
		return fmt.Errorf("network namespace: %w", err)
	}
	self, err := os.Executable()
	if err == nil { // the new program starts on this thread, and so in its namespace
		err = unix.Exec(self, os.Args, append(os.Environ(), fencedVariable+"=1"))
	}
	fmt.Fprintln(os.Stderr, "bench:", err)
	os.Exit(1) // this thread is in the new namespace, but the others are not
	return nil
}

// fenced reports whether fence has started this program.
func fenced() bool { return os.Getenv(fencedVariable) != "" }

// loopbackUp does what "ip link set lo up" does.
func loopbackUp() error {
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return fmt.Errorf("loopback interface: %w", err)
	}
	defer unix.Close(fd)
	lo, err := unix.NewIfreq("lo")
	if err != nil {
		return err
	}
	lo.SetUint16(unix.IFF_UP | unix.IFF_RUNNING)
	if err := unix.IoctlIfreq(fd, unix.SIOCSIFFLAGS, lo); err != nil {
		return fmt.Errorf("loopback interface: %w", err)
	}
	return nil
}
