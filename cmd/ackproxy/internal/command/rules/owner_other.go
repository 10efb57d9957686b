//go:build !unix

package rules

import (
	"io/fs"
	"os"
)

// copyOwner does nothing, because a new file inherits the rights of its directory.
func copyOwner(*os.File, fs.FileInfo) {}
