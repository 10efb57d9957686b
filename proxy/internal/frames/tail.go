package frames

import (
	"encoding/binary"
	"fmt"

	"github.com/ackproxy/ackproxy/codec"
)

// endpoint is one entry of NodeEndpoints (KIP-951). It is the same in Produce, Fetch and ShareFetch.
type endpoint struct {
	id, port int32
	host     string
	rack     []byte // nil: null
	tags     []byte // the tagged fields, unchanged
}

func (e *endpoint) address() (int32, *string, *int32) { return e.id, &e.host, &e.port }

// tail is the end of a Produce, Fetch or ShareFetch answer: the node endpoints and the other top-level tagged fields.
type tail struct {
	inTag     bool // the endpoints are in tag 0; in ShareFetch, they are an array before the tags
	endpoints []endpoint
	others    []tagged
}

type tagged struct {
	tag   int
	value []byte
}

// readTail reads the end of an answer. Bytes that are left over are an error, because they could contain a broker's
// address.
func readTail(key int16, p []byte) (*tail, error) {
	t := &tail{inTag: key != codec.KeyShareFetch} // stays on the stack as long as this function is inlined
	return t, t.read(p)
}

func (t *tail) read(p []byte) error {
	s := &scanner{p: p}
	if !t.inTag {
		t.readEndpoints(s)
	}
	s.tags(func(tag, size int) bool {
		if t.inTag && tag == 0 {
			t.readEndpoints(s)
			return true
		}
		t.others = append(t.others, tagged{tag, s.take(size)})
		return true
	})
	if s.err == nil && s.at != len(p) {
		s.err = fmt.Errorf("%w: %d bytes left after the body", ErrBad, len(p)-s.at)
	}
	return s.err
}

func (t *tail) readEndpoints(s *scanner) {
	for range s.count() {
		e := endpoint{id: s.int32(), host: string(s.text()), port: s.int32(), rack: s.text()}
		start := s.at
		s.tags(nil)
		if s.err != nil {
			return
		}
		e.tags = s.p[start:s.at]
		t.endpoints = append(t.endpoints, e)
	}
}

// append writes the tail with a filler tag of the given size. 0 means no filler.
func (t *tail) append(dst []byte, filler int) []byte {
	n := len(t.others)
	if t.inTag && len(t.endpoints) > 0 {
		n++
	}
	if filler > 0 {
		n++
	}
	if !t.inTag {
		dst = t.appendEndpoints(dst)
	}
	dst = binary.AppendUvarint(dst, uint64(n))
	if t.inTag && len(t.endpoints) > 0 {
		value := t.appendEndpoints(nil)
		dst = append(binary.AppendUvarint(append(dst, 0), uint64(len(value))), value...)
	}
	last := fillerTag
	for _, o := range t.others {
		dst = append(binary.AppendUvarint(binary.AppendUvarint(dst, uint64(o.tag)), uint64(len(o.value))), o.value...)
		last = max(last, o.tag+1)
	}
	if filler > 0 {
		dst = appendFiller(dst, last, filler)
	}
	return dst
}

func (t *tail) appendEndpoints(dst []byte) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(t.endpoints)+1))
	for _, e := range t.endpoints {
		dst = binary.BigEndian.AppendUint32(dst, uint32(e.id))
		dst = append(binary.AppendUvarint(dst, uint64(len(e.host)+1)), e.host...)
		dst = binary.BigEndian.AppendUint32(dst, uint32(e.port))
		if e.rack == nil {
			dst = append(dst, 0)
		} else {
			dst = append(binary.AppendUvarint(dst, uint64(len(e.rack)+1)), e.rack...)
		}
		dst = append(dst, e.tags...)
	}
	return dst
}

// fillerTag is a one-byte tag number that no Kafka schema uses. Readers skip unknown tags.
const fillerTag = 126

// appendFiller writes a tagged field of zeros that takes exactly size bytes. Some sizes cannot be reached with a
// one-byte tag number, because the length field grows from one byte to two at 128. For those, the tag number gets more
// bytes. If no combination fits, nothing is written.
func appendFiller(dst []byte, tag, size int) []byte {
	for width := len(binary.AppendUvarint(nil, uint64(tag))); width <= 5 && width < size; width++ {
		for length := 1; length <= 5; length++ {
			n := size - width - length
			if value := binary.AppendUvarint(nil, uint64(max(0, n))); n >= 0 && len(value) == length {
				dst = binary.AppendUvarint(dst, uint64(tag))
				return append(append(dst, value...), make([]byte, n)...)
			}
		}
		tag |= 1 << (7 * width)
	}
	return dst
}

// fit writes the tail in exactly size bytes. It adds a filler, or drops the endpoints if they do not fit. It returns
// false if that fails, too.
func (t *tail) fit(size int) ([]byte, bool) {
	for {
		p := t.append(nil, 0)
		gap := size - len(p)
		if gap == 0 {
			return p, true
		}
		for filler := gap; filler >= max(2, gap-1); filler-- { // the count of fields may take one more byte
			p = t.append(nil, filler)
			if len(p) == size {
				return p, true
			}
		}
		if len(t.endpoints) == 0 {
			return nil, false
		}
		t.endpoints = nil
	}
}
