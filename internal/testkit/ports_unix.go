//go:build unix

package testkit

import "syscall"

// checkUnused fails if another program has a TCP port, at any address.
//
// A child that another goroutine starts has a copy of every socket until it executes its program. The probe holds
// ForkLock, so that no such copy keeps the port after the probe has closed it.
func checkUnused(port int) error {
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
	socket, err := syscall.Socket(syscall.AF_INET, syscall.SOCK_STREAM, 0)
	if err != nil {
		return err
	}
	defer syscall.Close(socket)
	return syscall.Bind(socket, &syscall.SockaddrInet4{Port: port})
}
