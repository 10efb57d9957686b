package audit

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/ackproxy/ackproxy/policy/audit/internal/journal"
	"github.com/ackproxy/ackproxy/policy/audit/internal/sink"
)

const (
	// maxHeld limits the lines that wait for a failing sink, in bytes.
	maxHeld = 1 << 20
	// maxBehind is that limit for a sink that is only slow.
	maxBehind = 16 << 20
	// retryEvery is how often a failing sink is tried again.
	retryEvery = 250 * time.Millisecond
	// reportEvery is the shortest time between two reports of a sink's failure.
	reportEvery = 10 * time.Second
)

// output is an open sink. Only the writing goroutine uses it.
type output struct {
	name  string
	typ   string
	to    sink.Sink
	kafka *sink.Kafka     // same as to, for a Kafka sink
	gap   *journal.Intent // keeps the counts of lost across a crash
	again bool            // file must be opened again
	found Previous        // what the file contained at the start

	held      []byte // lines that are not written yet; may begin within a line that was cut off, and always ends with a line end
	heldTally loss
	lost      loss // events that did not fit in held, since the last gap event
	err       error
	retryAt   time.Time
	reported  time.Time
	onError   func(error)
}

// mend ends a line that an earlier process has left incomplete. It returns how that process has ended its log.
func (o *output) mend() Previous {
	p := o.previous()
	if p.Torn {
		o.held = append(o.held, '\n')
	}
	return p
}

func (o *output) failing() bool { return len(o.held) > 0 || o.lost.events() > 0 }

func (o *output) busy() bool { return o.failing() && errors.Is(o.err, sink.ErrBusy) }

// room returns how many bytes may be held.
func (o *output) room() int {
	switch {
	case errors.Is(o.err, journal.ErrFull): // the journal is the limit, and memory would not survive a crash
		return 0
	case errors.Is(o.err, sink.ErrBusy):
		return maxBehind
	}
	return maxHeld
}

// write takes whole lines. It writes them, or keeps them for later. If there is no room to keep them, it counts them as
// lost and returns false. While a sink fails, nothing is written out of order: once lines are lost, all later ones are
// lost, too, until the sink works again.
func (o *output) write(lines []byte, t *loss, now time.Time) bool {
	if !o.failing() {
		n, err := o.to.Write(lines)
		if err == nil {
			return true
		}
		lines = lines[n:]
		o.failed(err, now, len(lines))
		if len(lines) == 0 {
			return true
		}
	}
	if o.lost.events() > 0 || len(o.held)+len(lines) > o.room() {
		o.lost.merge(t)
		return false
	}
	o.held = append(o.held, lines...)
	o.heldTally.merge(t)
	return true
}

// retry writes the lines that are held, if it is time for that or if last is true. It reports whether all were written.
func (o *output) retry(now time.Time, last bool) bool {
	if len(o.held) == 0 && o.kafka == nil { // a Kafka sink refuses even an empty write while its journal is full
		return true
	}
	if !last && now.Before(o.retryAt) {
		return false
	}
	n, err := o.to.Write(o.held)
	o.held = o.held[:copy(o.held, o.held[n:])]
	if err != nil {
		o.failed(err, now, len(o.held))
		return false
	}
	o.held = nil
	o.heldTally.reset()
	return true
}

// failed notes a failure. It reports it, unless another one was reported recently. waiting is the number of bytes not
// written.
func (o *output) failed(err error, now time.Time, waiting int) {
	o.err, o.retryAt = err, now.Add(retryEvery)
	if errors.Is(err, sink.ErrBusy) {
		if o.retryAt = now; o.lost.events() == 0 {
			return
		}
	}
	if o.onError == nil || now.Sub(o.reported) < reportEvery && !o.reported.IsZero() {
		return
	}
	o.reported = now
	o.onError(&SinkError{o.name, fmt.Errorf("%w (%d bytes wait, %d events lost)", err, waiting, o.lost.events())})
}

// end waits for a slow sink, and closes it. Its error says what was never written.
func (o *output) end(ctx context.Context) error {
	for o.busy() && ctx.Err() == nil && !o.retry(time.Now(), true) {
		time.Sleep(linger)
	}
	err := o.to.Close(ctx)
	if o.failing() {
		err = errors.Join(fmt.Errorf("%d events not written: %w", o.heldTally.events()+o.lost.events(), o.err), err)
	}
	if err != nil {
		return &SinkError{o.name, err}
	}
	return nil
}
