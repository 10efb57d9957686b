//go:build !unix

package testkit

import (
	"net"
	"strconv"
)

// checkUnused fails if another program has a TCP port.
func checkUnused(port int) error {
	listener, err := net.Listen("tcp", "127.0.0.1:"+strconv.Itoa(port))
	if err != nil {
		return err
	}
	return listener.Close()
}
