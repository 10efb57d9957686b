package cli

import (
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"os/exec"
	"time"
)

// stderrWaitDelay is how long standard error may stay open after a subprocess has exited. A process that it has started
// can keep that pipe for hours, as the browser of kubectl's login helper does.
const stderrWaitDelay = time.Second

// RunSubprocess is like cmd.Run, but does not wait for the processes that the subprocess leaves running. cmd.Stdout
// must be a file or nil.
func RunSubprocess(cmd *exec.Cmd) error {
	cmd.WaitDelay = stderrWaitDelay
	err := cmd.Run()
	if errors.Is(err, exec.ErrWaitDelay) { // only a subprocess that has succeeded returns this error
		return nil
	}
	return err
}

// SubprocessOutput is like RunSubprocess, and returns all that the subprocess has written to standard output.
func SubprocessOutput(cmd *exec.Cmd) (output []byte, err error) {
	// A file is complete when the subprocess exits. A pipe that another process has inherited shows no end.
	err = WithTempFile(func(stdout *os.File) error {
		cmd.Stdout = stdout
		if err := RunSubprocess(cmd); err != nil {
			return err
		}
		output, err = io.ReadAll(io.NewSectionReader(stdout, 0, math.MaxInt64))
		return err
	})
	return output, err
}

// WithTempFile calls use with an empty, private file, which can be the standard input or output of a subprocess.
func WithTempFile(use func(*os.File) error) error {
	file, err := os.CreateTemp("", "ackproxy-*")
	if err != nil {
		return fmt.Errorf("%w (set TMPDIR to a writable directory)", err)
	}

	// The file loses its name at once, so that Ctrl-C leaves nothing behind. Windows removes only a closed file.
	if err := os.Remove(file.Name()); err != nil {
		defer os.Remove(file.Name())
	}
	defer file.Close()

	return use(file)
}
