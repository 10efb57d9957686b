package proxy

import (
	"unsafe"

	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/proxy/internal/relay"
)

// unaccountedBytesPerConn is how many bytes the in-flight requests of a connection may retain without being counted.
// Beyond it, they count towards protocol.max_buffered, as buffered frames do. Few clients reach it.
const unaccountedBytesPerConn = relay.BufferSize

// memorySize returns how many bytes e retains until its response is written: a copy of the request, and what was
// decided about it.
func (e *exchange) memorySize() int {
	size := 0
	if e.outcome != nil {
		size += int(unsafe.Sizeof(*e.outcome)) + len(e.outcome.Request.Frame)
		size += e.outcome.Decision.Size()
		for i := range e.outcome.Request.Held {
			size += int(unsafe.Sizeof(policy.Held{})) +
				int(unsafe.Sizeof(policy.Acquisition{}))*cap(e.outcome.Request.Held[i].Acquired)
		}
	}

	if s := e.source; s != nil {
		size += int(unsafe.Sizeof(*s)) + len(s.Client.ClientID) + len(s.Group) + len(s.Member)
	}
	if e.fetch != nil {
		size += e.fetch.Size()
	}
	if e.heartbeat != nil {
		size += e.heartbeat.Size()
	}
	if e.edit != nil {
		size += e.edit.merge.Size() + e.edit.apiErrors.Size()
	}

	return size
}
