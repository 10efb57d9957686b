// Package frames edits frames as they pass: bytes in, bytes out. In answers, it replaces the brokers' addresses by
// those that clients are told, and the broker's results by those that policies have set. In requests, it removes or
// changes acknowledgements as policies have decided. It knows nothing about connections. A Cluster tells it the
// addresses, and a Window shows it frames that are too large to hold.
package frames

import "github.com/ackproxy/ackproxy/proxy/internal/relay"

// ErrBad means that a frame breaks the rules of the protocol.
var ErrBad = relay.ErrBadFrame
