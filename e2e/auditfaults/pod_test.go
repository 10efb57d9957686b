//go:build linux

package auditfaults

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"
)

// pod is a proxy over all its runs, as the simulation sees it.
type pod struct {
	settings
	name   string
	output string // the file that collects its standard output
	errors bytes.Buffer
	runs   int

	process   *exec.Cmd // nil while it does not run
	orders    *json.Encoder
	replies   *json.Decoder
	replyPipe *os.File
	collected chan struct{}
	stalled   atomic.Bool // nobody reads its standard output

	troubled bool // a sink of this run fails
}

// ack is an acknowledgement that has gone to the broker.
type ack struct {
	id        int64
	pod       *pod
	requested time.Time
	excuse    string // the case of "What is still lost" that applies
}

func (w *world) start(p *pod) {
	text, err := json.Marshal(p.settings)
	w.must(err)
	replies, repliesEnd, err := os.Pipe()
	w.must(err)
	defer repliesEnd.Close()
	stdout, stdoutEnd, err := os.Pipe()
	w.must(err)
	defer stdoutEnd.Close()
	unix.FcntlInt(stdout.Fd(), unix.F_SETPIPE_SZ, 16<<10) // so that a few lines fill it; a larger pipe only needs more

	cmd := exec.Command(os.Args[0])
	cmd.Env = append(os.Environ(), settingsVariable+"="+string(text), "GORACE=atexit_sleep_ms=0 halt_on_error=1")
	cmd.Stdout = stdoutEnd
	cmd.Stderr = &p.errors
	cmd.ExtraFiles = []*os.File{repliesEnd}
	orders, err := cmd.StdinPipe()
	w.must(err)
	w.must(cmd.Start())
	repliesEnd.Close()
	p.process = cmd
	p.runs++
	p.orders = json.NewEncoder(orders)
	p.replies = json.NewDecoder(replies)
	p.replyPipe = replies
	p.collected = make(chan struct{})
	go p.collect(stdout)
	w.await(p, -1)
}

// collect appends the standard output of one run to a file.
func (p *pod) collect(pipe *os.File) {
	defer close(p.collected)
	defer pipe.Close()
	buffer := make([]byte, 64<<10)
	var file *os.File
	for {
		for p.stalled.Load() {
			time.Sleep(time.Millisecond)
		}
		n, err := pipe.Read(buffer)
		if err != nil {
			return
		}
		if file == nil {
			file, _ = os.OpenFile(p.output, os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600) // without it, the lines are missed
			defer file.Close()
		}
		file.Write(buffer[:n])
	}
}

// tell gives an order, and waits until it is done. It returns the error that the proxy has reported.
func (w *world) tell(p *pod, o order) string {
	w.must(p.orders.Encode(o))
	return w.await(p, -1)
}

// await reads replies until the order is done, or until so many acknowledgements were forwarded.
func (w *world) await(p *pod, forwarded int64) string {
	p.replyPipe.SetReadDeadline(time.Now().Add(2 * patience))
	for ; forwarded != 0; forwarded-- {
		var r reply
		if err := p.replies.Decode(&r); err != nil {
			w.fatalf("%s does not answer: %v", p.name, err)
		}
		if r.Done {
			return r.Error
		}
		w.record(p, r)
	}
	return ""
}

func (w *world) record(p *pod, r reply) {
	w.ledger = append(w.ledger, &ack{id: r.Forwarded, pod: p, requested: r.Requested})
}

// reap waits for the end of a run.
func (w *world) reap(p *pod) error {
	p.replyPipe.SetReadDeadline(time.Now().Add(2 * patience))
	for {
		var r reply
		if p.replies.Decode(&r) != nil {
			break
		}
		if !r.Done {
			w.record(p, r)
		}
	}
	p.process.Process.Kill() // only if it hangs
	err := p.process.Wait()
	p.replyPipe.Close()
	p.stalled.Store(false)
	<-p.collected
	p.process = nil
	p.troubled = false
	return err
}

// kill ends a run with SIGKILL.
func (w *world) kill(p *pod) {
	p.process.Process.Kill()
	w.reap(p)
	w.calm = false
}

// stop ends a run as SIGTERM does. If a sink fails, the process gives up soon.
func (w *world) stop(p *pod) {
	troubled := p.troubled || p.Broker != "" && w.brokerDown.Load()
	o := order{Do: "stop", Patience: patience}
	if troubled {
		o.Patience = 100 * time.Millisecond
	}
	complaint := w.tell(p, o)
	if complaint != "" {
		fmt.Fprintln(&w.story, "   ", complaint)
	}
	if err := w.reap(p); err != nil {
		w.fatalf("%s has ended with %v", p.name, err)
	}
}
