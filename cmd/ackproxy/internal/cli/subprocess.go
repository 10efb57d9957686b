package cli

import (
	"errors"
	"io"
	"os/exec"
	"time"
)

// stderrWaitDelay is how long standard error may stay open after a subprocess has exited. A process that it has started
// can keep that pipe for hours, as the browser of kubectl's login helper does.
const stderrWaitDelay = time.Second

// RunSubprocess is like cmd.Run, but does not wait for processes that have inherited standard error. cmd.Stdout must be
// a file or nil.
func RunSubprocess(cmd *exec.Cmd) error {
	cmd.WaitDelay = stderrWaitDelay
	return ignoreWaitDelay(cmd.Run())
}

// SubprocessOutput is like cmd.Output, but does not wait for processes that have inherited standard error. Without an
// error, the output is complete.
func SubprocessOutput(cmd *exec.Cmd) ([]byte, error) {
	cmd.WaitDelay = stderrWaitDelay
	stdout, err := cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if err := cmd.Start(); err != nil {
		return nil, err
	}

	output, readErr := io.ReadAll(stdout) // before Wait, whose delay could cut the output short
	if err := ignoreWaitDelay(cmd.Wait()); err != nil {
		return nil, err
	}
	return output, readErr
}

// ignoreWaitDelay drops exec.ErrWaitDelay, which only a subprocess that has succeeded returns.
func ignoreWaitDelay(err error) error {
	if errors.Is(err, exec.ErrWaitDelay) {
		return nil
	}
	return err
}
