// Package cli has what commands share: exit statuses, output formats and flags. Start with Execute and ExitError.
package cli

import (
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"

	"github.com/spf13/cobra"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/suggest"
	"github.com/ackproxy/ackproxy/internal/kafka/kafkaclient"
)

// Exit statuses.
const (
	StatusNo    = 1 // the command ran and the answer is no, or it could not go on
	StatusUsage = 2 // the command line or the configuration is wrong
)

// ExitError ends a command with a status. If err is nil, the command has already printed what is wrong.
type ExitError struct {
	Status int
	Err    error
}

// Error implements error.
func (e *ExitError) Error() string {
	if e.Err == nil {
		return fmt.Sprintf("status %d", e.Status)
	}
	return e.Err.Error()
}

// Unwrap returns the cause.
func (e *ExitError) Unwrap() error { return e.Err }

// Failed ends a command with StatusNo.
func Failed(err error) error {
	if kafkaclient.IsLoginError(err) {
		err = kafkaclient.WithoutDialPrefix(err)
	}
	return &ExitError{Status: StatusNo, Err: err}
}

// UsageErrorf ends a command with StatusUsage.
func UsageErrorf(format string, args ...any) error {
	return &ExitError{Status: StatusUsage, Err: fmt.Errorf(format, args...)}
}

// errorTrackingWriter remembers the last write error, because most commands do not check for one.
type errorTrackingWriter struct {
	w   io.Writer
	mu  sync.Mutex
	err error
}

// Unwrap lets package term find the terminal.
func (w *errorTrackingWriter) Unwrap() io.Writer { return w.w }

// Write implements io.Writer.
func (w *errorTrackingWriter) Write(b []byte) (int, error) {
	n, err := w.w.Write(b)
	if err != nil {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.err = err
	}
	return n, err
}

// Execute runs one command line and returns its exit status. An error that is not an *ExitError comes from cobra, and
// means that the command line is wrong.
func Execute(root *cobra.Command, args []string, in io.Reader, out, errs io.Writer) int {
	root.SetArgs(args)
	root.SetIn(in)
	to := &errorTrackingWriter{w: out}
	root.SetOut(to)
	root.SetErr(errs)

	if err := checkMissingValues(root, args); err != nil {
		PrintError(errs, err)
		return StatusUsage
	}

	stopBrokerWatch := startBrokerWatch(root, errs)
	cmd, err := root.ExecuteC()
	stopBrokerWatch()
	err = withBrokerWaitError(root, err)

	var e *ExitError
	switch {
	case errors.As(err, &e):
	case to.err != nil:
		e = &ExitError{Status: StatusNo, Err: fmt.Errorf("standard output: %w", to.err)}
	case err == nil:
		return 0
	default:
		e = &ExitError{Status: StatusUsage, Err: fmt.Errorf("%w (see %s -h)", err, cmd.CommandPath())}
	}

	if e.Err != nil {
		PrintError(errs, e.Err)
	}
	return e.Status
}

// PrintError prints the error with which a command ends.
func PrintError(w io.Writer, err error) {
	fmt.Fprintln(w, "ackproxy: "+strings.TrimSuffix(suggest.InText(err.Error()), "\n"))
}
