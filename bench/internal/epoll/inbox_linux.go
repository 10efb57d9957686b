package epoll

import (
	"encoding/binary"
	"errors"
	"fmt"
)

// headLen is how much of each frame is read: the size, and a request's key, version, correlation id and length of the
// client id.
const headLen = 14

// Inbox splits the input of one connection into frames. The zero value is ready to use.
type Inbox struct {
	head [headLen]byte
	have int
	skip int // bytes of the current frame that have not arrived yet
}

// Head is the first bytes of a frame, including the size prefix.
type Head [headLen]byte

// Size returns the size of the whole frame, including its prefix.
func (h *Head) Size() int { return int(binary.BigEndian.Uint32(h[:])) + 4 }

// ErrEnd means that the other side has closed the connection.
var ErrEnd = errors.New("the other side closed")

// Drain reads until there is no more input. It calls whole after the last byte of each frame. buf is memory for
// reading. The bytes of large frames are dropped without copying, except for the header. gone says that the other side
// sends no more, so Drain must read up to the end.
func (in *Inbox) Drain(w Wire, buf []byte, gone bool, whole func(*Head) error) error {
	for {
		asked := max(len(buf), in.skip-len(buf)) // the end of a large frame is read normally, together with what follows it
		n, err := w.Recv(buf, asked)
		if done, err := ended(n, err); done {
			return err
		}
		if asked > len(buf) {
			in.skip -= n
		} else if err := in.push(buf[:n], whole); err != nil {
			return err
		}
		if n < asked && !gone {
			return nil // the socket is empty, and later input causes a new event
		}
	}
}

func ended(n int, err error) (bool, error) {
	switch {
	case errors.Is(err, Again):
		return true, nil
	case err != nil:
		return true, err
	case n == 0:
		return true, ErrEnd
	}
	return false, nil
}

func (in *Inbox) push(p []byte, whole func(*Head) error) error {
	for len(p) > 0 {
		if in.have < headLen {
			n := copy(in.head[in.have:], p)
			p, in.have = p[n:], in.have+n
			if in.have < headLen {
				return nil
			}
			if in.skip = (*Head)(&in.head).Size() - headLen; in.skip < 0 {
				return fmt.Errorf("a frame of %d bytes", in.skip+headLen)
			}
		}
		n := min(in.skip, len(p))
		p, in.skip = p[n:], in.skip-n
		if in.skip == 0 {
			in.have = 0
			if err := whole((*Head)(&in.head)); err != nil {
				return err
			}
		}
	}
	return nil
}
