//go:build unix

package stock

import (
	"os"
	"syscall"
)

// inherited opens a pipe from the proxy. Programs that the plugin starts, as for credentials, do not get it.
func inherited(descriptor int) *os.File {
	syscall.CloseOnExec(descriptor)
	return os.NewFile(uintptr(descriptor), "proxy")
}
