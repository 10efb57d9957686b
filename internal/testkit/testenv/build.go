package testenv

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"

	"github.com/gofrs/flock"
)

// upToDate has the directories whose binaries this process has built.
var upToDate sync.Map

// Build writes the binary of a main package to path. dir is relative to the checkout, as in "plugins/dlq". Go's build
// cache has no linked binaries, and linking takes seconds, so all tests of a checkout copy one binary.
func Build(dir, path string) error {
	binary, err := readSharedBinary(dir)
	if err != nil {
		return err
	}

	// A child that is forked meanwhile would inherit the open file, and executing it would fail with "text file busy".
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
	return errors.Join(os.WriteFile(path, binary, 0o755), os.Chmod(path, 0o755)) // whatever the umask is
}

func readSharedBinary(dir string) ([]byte, error) {
	root, err := Root()
	if err != nil {
		return nil, err
	}
	shared := filepath.Join(root, "e2e", ".cache", "plain", strings.ReplaceAll(dir, "/", "-"))

	// Packages are tested at the same time, and one must not replace the binary while another reads it.
	lock := flock.New(shared + ".lock")
	if err := errors.Join(os.MkdirAll(filepath.Dir(shared), 0o755), lock.Lock()); err != nil {
		return nil, err
	}
	defer lock.Close()

	if _, ok := upToDate.Load(dir); !ok {
		out, err := exec.Command("go", "build", "-C", root, "-buildvcs=false", "-o", shared, "./"+dir).CombinedOutput()
		if err = errors.Join(err, TrackSources()); err != nil {
			return nil, fmt.Errorf("building %s: %w\n%s", dir, err, out)
		}
		upToDate.Store(dir, true)
	}
	return os.ReadFile(shared)
}
