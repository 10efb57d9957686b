//go:build !unix

package stock

import (
	"os"
)

// inherited is never called, because plugins need Unix.
func inherited(int) *os.File { return nil }
