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
)

// Exit statuses.
const (
	StatusNo    = 1 // the command ran and the answer is no, or it could not go on
	StatusUsage = 2 // the command line or the configuration is wrong
)

// Exit ends a command with a status. If err is nil, the command has already printed what is wrong.
type Exit struct {
	Status int
	Err    error
}

// Error implements error.
func (e *Exit) Error() string {
	if e.Err == nil {
		return fmt.Sprintf("status %d", e.Status)
	}
	return e.Err.Error()
}

// Unwrap returns the cause.
func (e *Exit) Unwrap() error { return e.Err }

// Failed ends a command with StatusNo.
func Failed(err error) error { return &Exit{StatusNo, err} }

// Misused ends a command with StatusUsage.
func Misused(format string, args ...any) error {
	return &Exit{StatusUsage, fmt.Errorf(format, args...)}
}

// printer remembers the last write error, because most commands do not check for one.
type printer struct {
	w   io.Writer
	mu  sync.Mutex
	err error
}

// Unwrap lets package term find the terminal.
func (p *printer) Unwrap() io.Writer { return p.w }

// Write implements io.Writer.
func (p *printer) Write(b []byte) (int, error) {
	n, err := p.w.Write(b)
	if err != nil {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.err = err
	}
	return n, err
}

// Execute runs one command line and returns its exit status. An error that is not an *ExitError comes from cobra, and means that the command line is wrong.
func Execute(root *cobra.Command, args []string, in io.Reader, out, errs io.Writer) int {
	root.SetArgs(args)
	root.SetIn(in)
	to := &printer{w: out}
	root.SetOut(to)
	root.SetErr(errs)
	cmd, err := root.ExecuteC()
	var e *Exit
	switch {
	case errors.As(err, &e):
	case to.err != nil:
		e = &Exit{Status: StatusNo, Err: fmt.Errorf("standard output: %w", to.err)}
	case err == nil:
		return 0
	default:
		e = &Exit{Status: StatusUsage, Err: fmt.Errorf("%w (see %s -h)", err, cmd.CommandPath())}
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
