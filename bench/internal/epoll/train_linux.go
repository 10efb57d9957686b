package epoll

// Train is the same frame many times, to be sent with one call. Each copy is stamped before each call, so
// all connections of a loop can share one Train.
type Train struct {
	buf   []byte
	frame int // size of one frame
	stamp func(frame []byte, id int32)
}

// NewTrain repeats frame to fill about 64 KiB, at least once and at most 256 times. stamp adapts a copy to its
// correlation id.
func NewTrain(frame []byte, stamp func(frame []byte, id int32)) *Train {
	n := min(max(64<<10/len(frame), 1), 256)
	t := &Train{frame: len(frame), stamp: stamp}
	for range n {
		t.buf = append(t.buf, frame...)
	}
	return t
}

// Frame returns the size of one frame.
func (t *Train) Frame() int { return t.frame }

// Send sends frames with the given ids. The first off bytes of the first one were sent before. It returns how many
// frames are complete, and how much of the next one was sent. The error is Again if the socket accepts no more.
func (t *Train) Send(w Wire, ids []int32, off int) (ended, newOff int, err error) {
	for ended < len(ids) {
		batch := ids[ended:]
		batch = batch[:min(len(batch), len(t.buf)/t.frame)]
		for i, id := range batch {
			t.stamp(t.buf[i*t.frame:], id)
		}
		want := len(batch)*t.frame - off
		n, err := w.Send(t.buf[off : off+want])
		if err != nil {
			return ended, off, err
		}
		ended += (off + n) / t.frame
		off = (off + n) % t.frame
		if n < want {
			return ended, off, Again
		}
	}
	return ended, off, nil
}
