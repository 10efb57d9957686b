package consumertest

import (
	"context"
	"os"
	"os/exec"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ackproxy/ackproxy/internal/util/contexts"
)

// process is a program that the test has started, with its children. The caller must call close.
type process struct {
	*group
	cmd       *exec.Cmd
	startedAt time.Time
	exited    chan struct{} // closed when the program itself has ended
	pipes     []*os.File
	readers   sync.WaitGroup
	lineCount atomic.Int64 // lines so far
}

// startProcess starts a command with further environment variables. stdout and stderr get its output line by line.
func startProcess(command, env []string, stdout, stderr func(outputLine)) (*process, error) {
	p := &process{cmd: exec.Command(command[0], command[1:]...), startedAt: time.Now(), exited: make(chan struct{})}
	var ends [2]*os.File
	for i, each := range []func(outputLine){stdout, stderr} {
		r, w, err := os.Pipe()
		if err != nil {
			return nil, err
		}
		defer w.Close()

		ends[i], p.pipes = w, append(p.pipes, r)
		p.readers.Go(func() {
			readLines(r, func(line outputLine) {
				p.lineCount.Add(1)
				each(line)
			})
		})
	}

	p.cmd.Env = append(os.Environ(), env...)
	p.cmd.Stdout = ends[0]
	p.cmd.Stderr = ends[1]

	var err error
	if p.group, err = startGroup(p.cmd, ends[0], ends[1]); err != nil {
		return nil, err
	}

	go func() {
		_ = p.cmd.Wait() // ProcessState has the result
		close(p.exited)
	}()
	return p, nil
}

// waitForExit reports whether the program and its children end in time. A shell or "go run" ends before its child does.
func (p *process) waitForExit(ctx context.Context, limit time.Duration) bool {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()

	select {
	case <-p.exited:
	case <-ctx.Done():
		return false
	}

	for p.isRunning() {
		if contexts.Sleep(ctx, pollInterval) != nil {
			return false
		}
	}
	return true
}

func (p *process) hasExited() bool {
	select {
	case <-p.exited:
		return true
	default:
		return false
	}
}

// awaitRemainingOutput lets wrappers and filters pass on the last output of a consumer that has ended. They then end by
// themselves. If they do not, it returns once they are quiet.
func (p *process) awaitRemainingOutput(ctx context.Context) {
	const quiet, limit = 5 * time.Second, 30 * time.Second
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()

	lines := p.lineCount.Load()
	lastLine := time.Now()
	for !p.hasExited() || p.filterRunning() {
		if now := p.lineCount.Load(); now != lines {
			lines = now
			lastLine = time.Now()
		}
		if time.Since(lastLine) > quiet || contexts.Sleep(ctx, pollInterval/10) != nil {
			return
		}
	}
}

// sendSIGTERM sends SIGTERM to the consumer's own process. If that is not known, the whole command gets it.
func (p *process) sendSIGTERM() (wholeCommand bool) {
	if p.terminateConsumer() {
		return false
	}
	p.terminate()
	return true
}

// awaitStopOrKill follows sendSIGTERM, and reports whether the whole command ends in time. Wrappers get SIGTERM only
// after the consumer has ended, because they would take its last output with them.
func (p *process) awaitStopOrKill(ctx context.Context, wholeCommand bool, limit time.Duration) bool {
	if wholeCommand {
		return p.waitForExit(ctx, limit)
	}
	inTime := p.awaitStop(ctx, limit)
	if !inTime {
		p.killConsumer(true)
		p.awaitRemainingOutput(context.WithoutCancel(ctx))
	}
	return inTime
}

func (p *process) awaitStop(ctx context.Context, limit time.Duration) bool {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()

	for p.consumerRunning() {
		if contexts.Sleep(ctx, pollInterval/5) != nil {
			return false
		}
	}

	p.awaitRemainingOutput(ctx)
	if ctx.Err() != nil {
		return false
	}

	p.terminate()
	return p.waitForExit(ctx, limit)
}

// close kills what is left, and reads the rest of the output.
func (p *process) close() {
	p.kill()
	<-p.exited
	p.waitForExit(context.Background(), stopTimeout)
	p.stopWatchdog()
	closeTimer := time.AfterFunc(stopTimeout, func() { // a process that is out of reach may keep a pipe open
		for _, pipe := range p.pipes {
			pipe.Close()
		}
	})
	defer closeTimer.Stop()
	p.readers.Wait()
}
