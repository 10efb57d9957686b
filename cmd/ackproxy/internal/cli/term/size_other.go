//go:build !unix

package term

import "os"

// Size returns the usual size of a terminal, because this system has no simple way to ask.
func Size(*os.File) (columns, rows int) { return 80, 24 }
