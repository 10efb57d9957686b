package tryout

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"sync"
	"time"
)

// consumer is the process of the tested consumer.
type consumer struct {
	cmd  *exec.Cmd
	gone chan struct{} // closed when the process has ended and its output was read
	err  error         // how the process ended
}

// start starts a consumer. Its output goes to out, and printed keys go to the book.
func start(command []string, out io.Writer, b *book) (*consumer, error) {
	if out == nil {
		out = io.Discard
	}
	c := &consumer{cmd: exec.Command(command[0], command[1:]...), gone: make(chan struct{})}
	group(c.cmd)
	var mu sync.Mutex // protects out
	pass := func(line []byte) {
		mu.Lock()
		defer mu.Unlock()
		_, _ = out.Write(line)
	}
	stdout, said := io.Pipe()
	c.cmd.Stdout, c.cmd.Stderr, c.cmd.WaitDelay = said, writer(pass), 2*time.Second
	if err := c.cmd.Start(); err != nil {
		return nil, fmt.Errorf("the consumer does not start: %w", err)
	}
	read := make(chan struct{})
	go func() {
		defer close(read)
		for lines := bufio.NewReader(stdout); ; {
			line, err := lines.ReadBytes('\n')
			b.print(line)
			pass(line)
			if err != nil {
				return
			}
		}
	}()
	go func() {
		c.err = c.cmd.Wait()
		said.Close()
		<-read
		close(c.gone)
	}()
	return c, nil
}

type writer func(p []byte)

// Write implements io.Writer.
func (w writer) Write(p []byte) (int, error) { w(p); return len(p), nil }

// end asks the consumer and its child processes to stop, and kills those that do not.
func (c *consumer) end() {
	const polite = 10 * time.Second
	terminate(c.cmd)
	select {
	case <-c.gone:
	case <-time.After(polite):
	}
	kill(c.cmd) // also kills child processes that are still there
	<-c.gone
}

// status describes how the process ended.
func (c *consumer) status() string {
	var e *exec.ExitError
	if errors.As(c.err, &e) {
		return e.String()
	}
	if c.err != nil {
		return c.err.Error()
	}
	return "exit status 0"
}
