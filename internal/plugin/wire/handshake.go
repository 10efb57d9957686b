// Package wire has what both ends of a plugin connection share: the handshake, and the translation between package
// policy and its protobuf messages. Start with [RequestToProto] and [VerdictFromProto].
package wire

import "math"

// Handshake of hashicorp/go-plugin. The cookie is no secret. It tells a plugin that ackproxy has started it, and not a
// user.
const (
	CookieKey   = "ACKPROXY_PLUGIN"
	CookieValue = "share-group-policy"
	// Service is the name of the policy service in go-plugin, and HealthService the name of go-plugin's own health
	// service.
	Service       = "policy"
	HealthService = "plugin"
)

// ProtocolVersion is the version of the protocol. Both ends need the same one.
const ProtocolVersion = 1

// Maximum sizes of messages, in bytes.
const (
	DefaultMessageBytes = 4 << 20 // default of gRPC servers
	MaxMessageBytes     = math.MaxInt32 >> 4
	// Windows of the flow control. They are fixed, because gRPC would otherwise send a ping with each message to
	// measure the connection, which costs time.
	StreamWindow = 2 << 20
	ConnWindow   = 2 * StreamWindow
)
