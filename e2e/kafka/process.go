package kafka

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"runtime"
	"sync"
	"syscall"
	"time"

	"github.com/ackproxy/ackproxy/internal/testkit"
)

// Process is a child process in its own process group. The kernel kills it when the test binary dies for any reason.
type Process struct {
	cmd  *exec.Cmd
	done chan struct{}
	err  error // result of cmd.Wait; valid after done is closed
}

// ProcessOptions say how to start a child.
type ProcessOptions struct {
	Output io.Writer // gets both streams, or only standard error if Stdout is set
	Stdout io.Writer
	Env    []string // added to the environment of the test
	Dir    string

	Namespace string // a network namespace that "ip netns" has made; empty: that of the test
}

// spawner starts every child on one thread that never ends. The kernel kills a child when the thread that started it
// ends, not when the whole process does.
var spawner = sync.OnceValue(func() chan func() {
	work := make(chan func())
	go func() {
		runtime.LockOSThread()
		for f := range work {
			f()
		}
	}()
	return work
})

// Start starts a program. The caller must end it with Kill or Stop.
func Start(name string, args []string, o ProcessOptions) (*Process, error) {
	cmd := exec.Command(name, args...)
	if o.Namespace != "" {
		cmd = exec.Command("nsenter", append([]string{"--net=/run/netns/" + o.Namespace, name}, args...)...)
	}
	cmd.Dir, cmd.Env = o.Dir, append(os.Environ(), o.Env...)
	cmd.Stdout, cmd.Stderr = o.Output, o.Output
	if o.Stdout != nil {
		cmd.Stdout = o.Stdout
	}
	cmd.SysProcAttr = attributes()
	cmd.WaitDelay = 5 * time.Second // a grandchild may keep the pipes open
	started := make(chan error)
	spawner() <- func() { started <- cmd.Start() }
	if err := <-started; err != nil {
		return nil, fmt.Errorf("start %s: %w", name, err)
	}
	p := &Process{cmd: cmd, done: make(chan struct{})}
	go func() {
		p.err = cmd.Wait()
		close(p.done)
	}()
	return p, nil
}

// PID returns the id of the child and of its process group.
func (p *Process) PID() int { return p.cmd.Process.Pid }

// Running reports whether the child is still running. A nil Process is not.
func (p *Process) Running() bool {
	if p == nil {
		return false
	}
	select {
	case <-p.done:
		return false
	default:
		return true
	}
}

// Until is like testkit.Until, but fails as soon as the child has ended.
func (p *Process) Until(ctx context.Context, what string, ok func(context.Context) bool) error {
	err := testkit.Until(ctx, what, func(ctx context.Context) bool { return !p.Running() || ok(ctx) })
	if err == nil && !p.Running() {
		err = fmt.Errorf("waiting for %s: the process has ended", what)
	}
	return err
}

// Signal sends a signal to the child's process group. It returns no error if the child has ended.
func (p *Process) Signal(s syscall.Signal) error {
	if !p.Running() {
		return nil // another process may have its id by now
	}
	if err := syscall.Kill(-p.PID(), s); err != nil && !errors.Is(err, syscall.ESRCH) {
		return fmt.Errorf("signal %d: %w", p.PID(), err)
	}
	return nil
}

// Kill sends SIGKILL to the process group and waits for the child's end.
func (p *Process) Kill() error {
	err := p.Signal(syscall.SIGKILL)
	<-p.done
	return err
}

// Wait waits for the child's end and returns its error, which includes the exit status. If ctx ends first, Wait kills
// the child.
func (p *Process) Wait(ctx context.Context) error {
	select {
	case <-p.done:
		return p.err
	case <-ctx.Done():
		return errors.Join(context.Cause(ctx), p.Kill())
	}
}

// Stop sends SIGTERM and waits for the child's end, for grace at most.
func (p *Process) Stop(grace time.Duration) error {
	if err := p.Signal(syscall.SIGTERM); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(context.Background(), grace)
	defer cancel()
	return p.Wait(ctx)
}
