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

func (e *endpoint) addressFields() (nodeID int32, hostField *string, portField *int32) {
	return e.id, &e.host, &e.port
}

// responseTail is the end of a Produce, Fetch or ShareFetch response: the node endpoints and the other top-level tagged
// fields.
type responseTail struct {
	inTag     bool // the endpoints are in tag 0; in ShareFetch, they are an array before the tags
	endpoints []endpoint
	otherTags []taggedField
}

type taggedField struct {
	tag   int
	value []byte
}

// readTail reads the end of a response. Bytes that are left over are an error, because they could contain a broker's
// address.
func readTail(key int16, p []byte) (*responseTail, error) {
	t := &responseTail{inTag: key != codec.KeyShareFetch} // stays on the stack as long as this function is inlined
	return t, t.decodeFrom(p)
}

func (t *responseTail) decodeFrom(p []byte) error {
	s := &scanner{buf: p}
	if !t.inTag {
		t.readEndpoints(s)
	}

	s.readTaggedFields(func(tag, size int) bool {
		if t.inTag && tag == 0 {
			t.readEndpoints(s)
			return true
		}
		t.otherTags = append(t.otherTags, taggedField{tag: tag, value: s.readBytes(size)})
		return true
	})

	if s.err == nil && s.pos != len(p) {
		s.err = fmt.Errorf("%w: %d bytes left after the body", ErrBadFrame, len(p)-s.pos)
	}
	return s.err
}

func (t *responseTail) readEndpoints(s *scanner) {
	for range s.readCompactArrayLen() {
		e := endpoint{
			id:   s.readInt32(),
			host: string(s.readCompactString()),
			port: s.readInt32(),
			rack: s.readCompactString(),
		}

		start := s.pos
		s.readTaggedFields(nil)
		if s.err != nil {
			return
		}

		e.tags = s.buf[start:s.pos]
		t.endpoints = append(t.endpoints, e)
	}
}

// appendTo writes the tail with a filler tag of the given size. 0 means no filler.
func (t *responseTail) appendTo(dst []byte, fillerSize int) []byte {
	n := len(t.otherTags)
	if t.inTag && len(t.endpoints) > 0 {
		n++
	}
	if fillerSize > 0 {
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
	for _, o := range t.otherTags {
		dst = append(binary.AppendUvarint(binary.AppendUvarint(dst, uint64(o.tag)), uint64(len(o.value))), o.value...)
		last = max(last, o.tag+1)
	}

	if fillerSize > 0 {
		dst = appendFiller(dst, last, fillerSize)
	}
	return dst
}

func (t *responseTail) appendEndpoints(dst []byte) []byte {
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

// encodeToExactSize writes the tail in exactly size bytes. It adds a filler, or drops the endpoints if they do not fit.
// It returns false if that fails, too.
func (t *responseTail) encodeToExactSize(size int) (encodedTail []byte, didFit bool) {
	for {
		p := t.appendTo(nil, 0)
		gap := size - len(p)
		if gap == 0 {
			return p, true
		}

		for filler := gap; filler >= max(2, gap-1); filler-- { // the count of fields may take one more byte
			p = t.appendTo(nil, filler)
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
