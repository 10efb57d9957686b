//go:build !unix

package host

import (
	"errors"
	"io/fs"
	"os"
	"os/exec"
	"runtime"
)

func checkPlatformSupported() error {
	return errors.New("plugins are not supported on " + runtime.GOOS)
}

func checkNotWritableByOthers(string, fs.FileInfo) error { return nil }

func useOwnProcessGroup(*exec.Cmd) {}

func killProcessGroup(int) {}

func lockDir(string) (*os.File, error) { return nil, checkPlatformSupported() }
