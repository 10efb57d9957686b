package tryout

import (
	"encoding/binary"
	"io"
	"net"
	"sync"

	"github.com/ackproxy/ackproxy/codec"
)

// mending is the listener of an embedded broker. It repairs one difference: if there are no records, the embedded
// broker answers null, which makes Java's client fail. Real brokers answer with empty records.
type mending struct{ net.Listener }

// Accept implements net.Listener.
func (l mending) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return &mended{Conn: c, fetches: map[int32]int16{}}, nil
}

// mended is a connection to an embedded broker. The broker reads in one goroutine, and writes one answer at a time.
type mended struct {
	net.Conn
	request []byte // part of a request that the broker has not read yet

	mu      sync.Mutex
	fetches map[int32]int16 // versions of unanswered ShareFetches by correlation id
}

// Read implements net.Conn.
func (c *mended) Read(p []byte) (int, error) {
	if len(c.request) == 0 {
		size := make([]byte, 4)
		if _, err := io.ReadFull(c.Conn, size); err != nil {
			return 0, err
		}
		c.request = append(size, make([]byte, binary.BigEndian.Uint32(size))...)
		if _, err := io.ReadFull(c.Conn, c.request[4:]); err != nil {
			return 0, err
		}
		if len(c.request) >= 12 && binary.BigEndian.Uint16(c.request[4:]) == uint16(codec.KeyShareFetch) {
			c.mu.Lock()
			c.fetches[int32(binary.BigEndian.Uint32(c.request[8:]))] = int16(binary.BigEndian.Uint16(c.request[6:]))
			c.mu.Unlock()
		}
	}
	n := copy(p, c.request)
	c.request = c.request[n:]
	return n, nil
}

// Write implements net.Conn.
func (c *mended) Write(p []byte) (int, error) {
	out := p
	if len(p) > 9 {
		id := int32(binary.BigEndian.Uint32(p[4:]))
		c.mu.Lock()
		version, ok := c.fetches[id]
		delete(c.fetches, id)
		c.mu.Unlock()
		if ok {
			out = mend(p, version)
		}
	}
	if _, err := c.Conn.Write(out); err != nil {
		return 0, err
	}
	return len(p), nil
}

// mend replaces null records by empty ones.
func mend(answer []byte, version int16) []byte {
	const body = 9 // after size, correlation id and tags
	var m codec.ShareFetchResponse
	if outcome, _ := m.Decode(answer[body:], body, version); outcome != codec.Exact {
		return answer
	}
	var topics codec.Array[codec.FetchResultTopic]
	for topic := range m.Responses.All() {
		var partitions codec.Array[codec.FetchResult]
		for p := range topic.Partitions.All() {
			if p.Records == nil {
				p.Records = []byte{}
			}
			partitions.Append(p)
		}
		topic.Partitions = partitions
		topics.Append(topic)
	}
	m.Responses = topics
	out := m.Append(append(make([]byte, 0, len(answer)+64), answer[:body]...), version)
	codec.SetSize(out)
	return out
}
