package proxy

import (
	"bytes"
	"encoding/binary"

	"github.com/ackproxy/ackproxy/proxy/internal/frames"
)

// A connection remembers what its client has said of itself. With KIP-1313, a client sends its id only at the start of
// a connection, and null in all later requests.

// knownClientID returns the latest client id that the proxy has read on the connection, or nil. Nobody may change it.
func (c *conn) knownClientID() []byte {
	if id := c.clientID.Load(); id != nil {
		return *id
	}
	return nil
}

// rememberClientID remembers the client id of a request, unless it is null.
func (c *conn) rememberClientID(id []byte) {
	if id == nil {
		return
	}
	if known := c.knownClientID(); known == nil || !bytes.Equal(known, id) {
		c.clientID.Store(new(bytes.Clone(id)))
	}
}

// parseAndRememberClientID remembers the client id of a request with any key. prefix is the part of the frame that has
// arrived. The client id is an old-style nullable string in every version. It returns false if prefix ends before the
// client id does.
func (r *requestHandler) parseAndRememberClientID(prefix []byte, frameSize int) (hadEnoughBytes bool) {
	const start = 14
	if len(prefix) < start {
		return frameSize < start
	}

	length := int(int16(binary.BigEndian.Uint16(prefix[start-2:])))
	end := start + length
	if length < 0 || end > frameSize {
		return true
	}
	if len(prefix) < end {
		return false
	}

	r.conn.rememberClientID(prefix[start:end])
	return true
}

// parseClientSoftware reads the client's software name and version from ApiVersions. A body that cannot be read is left
// to the broker.
func (r *requestHandler) parseClientSoftware(body []byte) {
	name, version, ok := frames.ClientSoftware(body, r.version)
	if ok && len(name)+len(version) < maxNameLen {
		r.software = name + "/" + version
	}
}
