//go:build unix

package term

import (
	"os"

	"golang.org/x/sys/unix"
)

// Size returns the size of a terminal in characters, or the usual size if it is unknown.
func Size(f *os.File) (columns, rows int) {
	w, err := unix.IoctlGetWinsize(int(f.Fd()), unix.TIOCGWINSZ)
	if err != nil || w.Col == 0 || w.Row == 0 {
		return 80, 24
	}
	return int(w.Col), int(w.Row)
}
