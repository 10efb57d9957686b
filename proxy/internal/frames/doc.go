// Package frames edits frames as they pass: bytes in, bytes out. In responses, it replaces the brokers' addresses by
// the advertised ones, and the broker's results by those that policies have set. In requests, it removes or changes
// acknowledgements as policies have decided. It knows nothing about connections. A Cluster tells it the addresses, and
// a Window shows it frames that are too large to buffer. Start with [Response.Edit] and [RewriteRequest].
package frames

import "github.com/ackproxy/ackproxy/proxy/internal/relay"

// ErrBadFrame means that a frame breaks the rules of the protocol.
var ErrBadFrame = relay.ErrBadFrame
