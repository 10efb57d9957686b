package load

import (
	"encoding/binary"
	"errors"
	"fmt"
	"time"

	"github.com/ackproxy/ackproxy/bench/internal/epoll"
	"github.com/ackproxy/ackproxy/bench/internal/frames"
)

// turnUntil serves the connections until a given time, and until the given number of requests was measured.
func (l *loop) turnUntil(end time.Time, least uint64) error {
	l.progress, l.lastAt = time.Now(), time.Now()
	for {
		left := time.Until(end)
		if left <= 0 && l.hist.N() >= least {
			return nil
		}
		wait := min(max(int(left.Milliseconds()), 0)+1, 100)
		if l.spec.Rate > 0 {
			wait = 1
		}
		if err := l.once(wait); err != nil {
			return err
		}
	}
}

// once waits at most ms milliseconds, and handles the events.
func (l *loop) once(ms int) error {
	events, err := l.poll.Wait(ms)
	if err != nil {
		return err
	}
	if len(events) == 0 && l.spec.Rate == 0 && time.Since(l.progress) > stall {
		return errStalled
	}
	for i := range events {
		c := l.conns[events[i].Fd]
		if err := l.serve(c, events[i].Events); err != nil {
			return err
		}
	}
	if l.spec.Rate > 0 && !l.stopping {
		return l.pace()
	}
	return nil
}

func (l *loop) serve(c *conn, events uint32) error {
	if events&epoll.Writable != 0 {
		c.full = false
	}
	if events&(epoll.Readable|epoll.Gone) != 0 {
		l.current, l.now, l.answered = c, time.Now(), 0
		if err := c.in.Drain(c.wire, l.buf, events&epoll.Gone != 0, l.whole); err != nil {
			return err
		}
		if l.answered > 0 {
			l.progress = l.now
		}
		if l.spec.Rate == 0 && !l.stopping {
			c.owed += l.answered
		}
	}
	return l.send(c)
}

// frame handles one complete answer.
func (l *loop) frame(h *epoll.Head) error {
	c := l.current
	if h.Size() != l.answer {
		return fmt.Errorf("an answer of %d bytes, not %d", h.Size(), l.answer)
	}
	id := int32(binary.BigEndian.Uint32(h[4:]))
	if id != l.id(c, c.expect) {
		return fmt.Errorf("an answer to request %d, not %d", id, l.id(c, c.expect))
	}
	if l.measuring {
		l.hist.Add(l.now.Sub(c.sent[int(c.expect)%len(c.sent)]))
	}
	c.expect++
	l.answered++
	return nil
}

// id returns the correlation id of a connection's n-th request.
func (l *loop) id(c *conn, n int32) int32 { return frames.ID(c.member, l.spec.FirstRequest+n) }

// send sends the requests that are due, as far as the socket accepts them.
func (l *loop) send(c *conn) error {
	if c.owed == 0 || c.full {
		return nil
	}
	now := time.Now()
	ids := c.ids[:c.owed]
	for i := range ids {
		ids[i] = l.id(c, c.next+int32(i))
		if i > 0 || c.off == 0 {
			c.sent[(int(c.next)+i)%len(c.sent)] = now
		}
	}
	train := l.train
	if c.next == 0 { // hold sends this one alone
		train = l.opening
	}
	n, off, err := train.Send(c.wire, ids, c.off)
	c.next, c.owed, c.off = c.next+int32(n), c.owed-n, off
	if errors.Is(err, epoll.Again) {
		c.full, err = true, nil
	}
	return err
}

// pace distributes the requests that Rate allows since the last call over the connections. Requests for which no
// connection has room are dropped, because the rate is an upper limit.
func (l *loop) pace() error {
	now := time.Now()
	l.tokens = min(l.tokens+now.Sub(l.lastAt).Seconds()*l.spec.Rate, float64(len(l.conns)*l.spec.Depth))
	l.lastAt = now
	for tried := 0; l.tokens >= 1 && tried < len(l.conns); tried++ {
		c := l.conns[l.turn]
		l.turn = (l.turn + 1) % len(l.conns)
		room := l.spec.Depth - int(c.next-c.expect) - c.owed
		if n := min(room, int(l.tokens)); n > 0 {
			c.owed += n
			l.tokens -= float64(n)
			if err := l.send(c); err != nil {
				return err
			}
		}
	}
	return nil
}
