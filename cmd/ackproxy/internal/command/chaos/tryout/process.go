package tryout

import (
	"bufio"
	"context"
	"errors"
	"os"
	"os/exec"
	"sync"
	"time"
)

// process is a program that the test has started, with its children. The caller must call close.
type process struct {
	*group
	cmd     *exec.Cmd
	started time.Time
	exited  chan struct{} // closed when the program itself has ended
	pipes   []*os.File
	readers sync.WaitGroup
}

// startProcess starts a command with further environment variables. stdout and stderr get its output line by line.
func startProcess(command, env []string, stdout, stderr func(line []byte)) (*process, error) {
	p := &process{cmd: exec.Command(command[0], command[1:]...), started: time.Now(), exited: make(chan struct{})}
	var ends [2]*os.File
	for i, each := range []func([]byte){stdout, stderr} {
		r, w, err := os.Pipe()
		if err != nil {
			return nil, err
		}
		defer w.Close()
		ends[i], p.pipes = w, append(p.pipes, r)
		p.readers.Go(func() { readLines(r, each) })
	}
	p.cmd.Env, p.cmd.Stdout, p.cmd.Stderr = append(os.Environ(), env...), ends[0], ends[1]
	var err error
	if p.group, err = startGroup(p.cmd, ends[1]); err != nil {
		return nil, err
	}
	go func() {
		_ = p.cmd.Wait() // ProcessState has the result
		close(p.exited)
	}()
	return p, nil
}

// readLines reads and closes a pipe. A very long line arrives in parts.
func readLines(pipe *os.File, each func([]byte)) {
	defer pipe.Close()
	for lines := bufio.NewReaderSize(pipe, 64<<10); ; {
		line, err := lines.ReadSlice('\n')
		if len(line) > 0 {
			each(line)
		}
		if err != nil && !errors.Is(err, bufio.ErrBufferFull) {
			return
		}
	}
}

// wait reports whether the program and its children end in time. A shell or "go run" ends before its child does.
func (p *process) wait(ctx context.Context, limit time.Duration) bool {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	select {
	case <-p.exited:
	case <-ctx.Done():
		return false
	}
	for p.running() {
		if !sleep(ctx, pollInterval) {
			return false
		}
	}
	return true
}

// close kills what is left, and reads the rest of the output.
func (p *process) close() {
	p.kill()
	<-p.exited
	p.wait(context.Background(), stopTimeout)
	p.release()
	giveUp := time.AfterFunc(stopTimeout, func() { // a process that is out of reach may keep a pipe open
		for _, pipe := range p.pipes {
			pipe.Close()
		}
	})
	defer giveUp.Stop()
	p.readers.Wait()
}

// sleep returns false if ctx ends first.
func sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-ctx.Done():
		return false
	}
}
