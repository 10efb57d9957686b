package consumertest

import (
	"encoding/binary"
	"io"
	"net"
	"slices"
	"sync"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/codec"
)

// patchingListener is the listener of an embedded broker. It repairs the responses that differ from the responses of
// real brokers, and that Java's client cannot read.
type patchingListener struct {
	net.Listener
	topicName func(id [16]byte) string
}

// Accept implements net.Listener.
func (l patchingListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return &patchingConn{Conn: c, topicName: l.topicName, pending: map[int32]apiVersion{}}, nil
}

// patchingConn is a connection to an embedded broker. The broker reads in one goroutine, and writes one response at a
// time.
type patchingConn struct {
	net.Conn
	topicName func(id [16]byte) string
	request   []byte // part of a request that the broker has not read yet

	mu      sync.Mutex
	pending map[int32]apiVersion // requests that await a response, by correlation id
}

// apiVersion is the kind of a request.
type apiVersion struct{ key, version int16 }

// Read implements net.Conn.
func (c *patchingConn) Read(p []byte) (int, error) {
	if len(c.request) == 0 {
		size := make([]byte, 4)
		if _, err := io.ReadFull(c.Conn, size); err != nil {
			return 0, err
		}
		c.request = append(size, make([]byte, binary.BigEndian.Uint32(size))...)
		if _, err := io.ReadFull(c.Conn, c.request[4:]); err != nil {
			return 0, err
		}
		c.trackRequestToPatch(c.request)
	}

	n := copy(p, c.request)
	c.request = c.request[n:]
	return n, nil
}

// trackRequestToPatch remembers a request whose response needs patching.
func (c *patchingConn) trackRequestToPatch(request []byte) {
	if len(request) < 12 {
		return
	}

	api := apiVersion{
		key:     int16(binary.BigEndian.Uint16(request[4:])),
		version: int16(binary.BigEndian.Uint16(request[6:])),
	}
	if api.key != codec.KeyShareFetch && !slices.Contains(patchedAdminKeys, kmsg.Key(api.key)) {
		return
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	c.pending[int32(binary.BigEndian.Uint32(request[8:]))] = api
}

// Write implements net.Conn.
func (c *patchingConn) Write(p []byte) (int, error) {
	out := p
	if len(p) > 9 {
		id := int32(binary.BigEndian.Uint32(p[4:]))
		c.mu.Lock()
		request, ok := c.pending[id]
		delete(c.pending, id)
		c.mu.Unlock()
		if ok && request.key == codec.KeyShareFetch {
			out = patchNullFetchRecords(p, request.version)
		} else if ok {
			out = patchAdminResponse(p, request, c.topicName)
		}
	}

	if _, err := c.Conn.Write(out); err != nil {
		return 0, err
	}
	return len(p), nil
}

// patchNullFetchRecords replaces null records by empty ones.
func patchNullFetchRecords(frame []byte, version int16) []byte {
	const body = 9 // after size, correlation id and tags
	var m codec.ShareFetchResponse
	if outcome, _ := m.Decode(frame[body:], body, version); outcome != codec.Exact {
		return frame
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
	out := m.Append(append(make([]byte, 0, len(frame)+64), frame[:body]...), version)
	codec.SetSize(out)
	return out
}
