// Package standin is the benchmark's broker. It has one thread, which answers the requests from package frames in
// order, and does nothing else.
package standin

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/ackproxy/ackproxy/bench/internal/epoll"
	"github.com/ackproxy/ackproxy/bench/internal/frames"
	"github.com/ackproxy/ackproxy/codec"
)

// kind is the kind of a request: its key, its version and the length of its client id.
type kind struct {
	key, version int16
	client       uint16 // 0 for the requests that a proxy sends itself
}

func kindOf(request []byte) kind {
	k := kind{key: int16(binary.BigEndian.Uint16(request[4:])), version: int16(binary.BigEndian.Uint16(request[6:]))}
	if k.key != codec.KeyApiVersions && k.key != codec.KeyMetadata {
		k.client = binary.BigEndian.Uint16(request[12:])
	}
	return k
}

func train(f frames.Frame) *epoll.Train { return epoll.NewTrain(f.Bytes, f.Stamp) }

// conn is one connection. ids has the requests that wait for their answers. All are of the same kind.
type conn struct {
	wire epoll.Wire
	in   epoll.Inbox
	out  *epoll.Train // the answers for ids
	ids  []int32
	off  int // bytes of the first answer that were already sent
	full bool
}

type loop struct {
	poll    *epoll.Poll
	answers map[kind]*epoll.Train
	known   kind // the kind for lastOut, because most requests are of the same kind as the one before
	lastOut *epoll.Train
	conns   []*conn // by descriptor
	current *conn
	whole   func(*epoll.Head) error
	buf     []byte
}

// Run listens on ports of 127.0.0.1, calls ready, and serves for ever. It calls report for connections that ended with
// an error.
func Run(ports []uint16, ready func(), report func(error)) error {
	l := &loop{answers: map[kind]*epoll.Train{}, buf: make([]byte, 64<<10)}
	l.whole = l.frame
	for _, p := range frames.All() {
		l.answers[kindOf(p.Request.Bytes)] = train(p.Response)
	}
	l.answers[kind{key: codec.KeyApiVersions, version: 3}] = train(frames.Versions())
	l.answers[kind{key: codec.KeyMetadata, version: frames.MetadataVersion}] = train(frames.Metadata())
	var err error
	if l.poll, err = epoll.New(); err != nil {
		return err
	}
	for _, port := range ports {
		fd, err := epoll.Listen(port)
		if err != nil {
			return err
		}
		if err := l.poll.AddListener(fd, int32(-fd)); err != nil {
			return err
		}
	}
	ready()
	for {
		events, err := l.poll.Wait(-1)
		if err != nil {
			return err
		}
		for i := range events {
			if fd := int(events[i].Fd); fd < 0 {
				l.accept(-fd, report)
			} else if err := l.serve(l.conns[fd], events[i].Events); err != nil {
				l.close(fd)
				if !errors.Is(err, epoll.ErrEnd) {
					report(err)
				}
			}
		}
	}
}

func (l *loop) accept(listener int, report func(error)) {
	for {
		fd, err := epoll.Accept(listener)
		if errors.Is(err, epoll.Again) {
			return
		}
		if err == nil {
			err = l.poll.Add(fd, int32(fd))
		}
		if err != nil {
			report(fmt.Errorf("accept: %w", err))
			return
		}
		for len(l.conns) <= fd {
			l.conns = append(l.conns, nil)
		}
		if c := l.conns[fd]; c != nil { // reuses the memory of an earlier connection, because the garbage collector is off
			*c = conn{wire: c.wire, ids: c.ids[:0]}
			continue
		}
		l.conns[fd] = &conn{wire: epoll.Socket(fd)}
	}
}

func (l *loop) close(fd int) { epoll.Close(fd) } // this also removes its events; the conn is kept for the next connection with this number

func (l *loop) serve(c *conn, events uint32) error {
	if events&epoll.Writable != 0 {
		c.full = false
		if err := l.flush(c); err != nil {
			return err
		}
	}
	if events&(epoll.Readable|epoll.Gone) == 0 {
		return nil
	}
	l.current = c
	if err := c.in.Drain(c.wire, l.buf, events&epoll.Gone != 0, l.whole); err != nil {
		return err
	}
	return l.flush(c)
}

// frame notes one complete request.
func (l *loop) frame(h *epoll.Head) error {
	c := l.current
	k := kindOf(h[:])
	if k != l.known || l.lastOut == nil {
		out, ok := l.answers[k]
		if !ok {
			return fmt.Errorf("a request of key %d, version %d, which the stand-in does not answer", k.key, k.version)
		}
		l.known, l.lastOut = k, out
	}
	if c.out != l.lastOut && len(c.ids) > 0 {
		if err := l.flush(c); err != nil {
			return err
		}
		if len(c.ids) > 0 {
			return errors.New("two kinds of requests at once on a connection that takes no answers")
		}
	}
	c.out = l.lastOut
	c.ids = append(c.ids, int32(binary.BigEndian.Uint32(h[8:])))
	return nil
}

// flush sends the answers that are due, as far as the socket accepts them.
func (l *loop) flush(c *conn) error {
	if len(c.ids) == 0 || c.full {
		return nil
	}
	n, off, err := c.out.Send(c.wire, c.ids, c.off)
	c.ids, c.off = c.ids[:copy(c.ids, c.ids[n:])], off
	if errors.Is(err, epoll.Again) {
		c.full, err = true, nil
	}
	return err
}
