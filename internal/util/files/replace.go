package files

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
)

// Replace writes a file that only its owner can read, and creates its folder. After a crash, the file has its old
// content or its new one. The same failure always has the same text, so a log can limit its repetitions.
func Replace(path string, content []byte) error {
	err := writeAndRename(path, content)
	if errno, ok := errors.AsType[syscall.Errno](err); ok { // without the random name of the temporary file
		return &fs.PathError{Op: "write", Path: path, Err: errno}
	}
	return err
}

func writeAndRename(path string, content []byte) error {
	dir := filepath.Dir(path)
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}

	tmp, err := os.CreateTemp(dir, "."+filepath.Base(path)+"-*")
	if err != nil {
		return err
	}
	defer os.Remove(tmp.Name())

	_, err = tmp.Write(content)
	if err = errors.Join(err, tmp.Sync(), tmp.Close()); err != nil {
		return err
	}
	return os.Rename(tmp.Name(), path)
}
