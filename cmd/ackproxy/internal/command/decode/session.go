package decode

import (
	"encoding/binary"
	"time"

	"github.com/ackproxy/ackproxy/codec"
)

// pendingRequest is a request that still needs a response.
type pendingRequest struct{ key, version, txnKey int16 }

// session is the state of one connection: its pending requests, and whether raw SASL tokens follow.
type session struct {
	txnKey       int16
	pending      map[int32][]pendingRequest // by correlation id, oldest first
	fixed        *pendingRequest            // set if no requests are seen: all responses belong to this one
	tokens       [2]int                     // raw SASL tokens that are still expected, indexed by codec.Kind
	brokerTokens int                        // number of tokens that the broker sends after it accepts the handshake
}

// allTokens hides the rest of a connection, because the number of tokens of its SASL mechanism is unknown.
const allTokens = 1 << 30

func newSession(txnAckAPIKey int16) *session {
	return &session{txnKey: txnAckAPIKey, pending: map[int32][]pendingRequest{}}
}

// decodedFrame is one frame in printable form.
type decodedFrame struct {
	codec.Inspection
	Offset     int64
	Bytes      int
	Connection string // "client > server", only in a capture
	Time       time.Time
	Known      bool   // whether key and version are known
	Note       string // why nothing is shown; empty if something is
	tree       *node
}

func (s *session) decodeFrame(kind codec.Kind, p rawFrame) decodedFrame {
	o := decodedFrame{Offset: p.offset, Bytes: len(p.bytes)}
	o.Kind = kind
	if s.consumeSASLToken(kind, p.bytes) {
		o.Outcome = codec.Opaque
		o.Note = "a SASL token, not shown"
		return o
	}

	if protocol, _ := codec.Foreign(p.bytes); protocol == "TLS" && p.offset == 0 {
		o.Outcome = codec.Opaque
		o.Note = "TLS, which cannot be decoded. Capture traffic without TLS, or use the audit log"
		return o
	}

	q := codec.Query{Kind: kind, TxnKey: s.txnKey}
	if kind == codec.Response {
		var a pendingRequest
		a, o.Known = s.popMatchingRequest(p.bytes)
		if o.Known {
			q.APIKey = a.key
			q.APIVersion = a.version
			q.TxnKey = a.txnKey
		} else {
			q.APIKey = -1
			q.TxnKey = 0
		}
	}

	var t treeBuilder
	frame := p.bytes
	if p.reason != "" && len(frame) >= 4 && invalidSizeReason(frame) != "" {
		frame = frame[:4] // the rest may not be Kafka at all
	}

	o.Inspection = codec.Inspect(frame, q, &t)
	o.tree = &t.root
	if kind == codec.Request {
		o.Known = o.tree.childNamed("header").childNamed("RequestApiVersion") != nil
	}
	if p.reason != "" {
		o.markIncomplete(p)
	}
	if o.Known && o.API == "" {
		o.API = codec.Name(o.APIKey)
	}
	if kind == codec.Response && !o.Known && o.Outcome == codec.Opaque {
		o.Note = "the corresponding request was not seen"
	}

	s.trackRequestAndSASLState(&o, p.bytes)
	return o
}

func (f *decodedFrame) markIncomplete(p rawFrame) {
	f.Outcome = codec.Anomalous
	f.Problem = &codec.Problem{Reason: p.reason, At: len(p.bytes)}
	if len(p.bytes) >= 4 && invalidSizeReason(p.bytes) != "" {
		f.Problem.At = 0
		f.Problem.Field = "Size"
	}
	f.Trailing = nil
}

// popMatchingRequest finds the request that belongs to a response. Requests that get no response stay in the list,
// which does no harm.
func (s *session) popMatchingRequest(frame []byte) (matching pendingRequest, found bool) {
	if s.fixed != nil {
		return *s.fixed, true
	}
	if len(frame) < 8 {
		return pendingRequest{}, false
	}

	id := int32(binary.BigEndian.Uint32(frame[4:]))
	list := s.pending[id]
	if len(list) == 0 {
		return pendingRequest{}, false
	}
	if len(list) == 1 {
		delete(s.pending, id)
	} else {
		s.pending[id] = list[1:]
	}

	return list[0], true
}

// trackRequestAndSASLState updates the state that later frames depend on.
func (s *session) trackRequestAndSASLState(o *decodedFrame, frame []byte) {
	isTooShort := (len(frame) < 12 && o.Kind == codec.Request) || len(frame) < 10
	if isTooShort || !o.Known {
		return
	}

	if o.Kind == codec.Request && s.fixed == nil {
		a := pendingRequest{key: o.APIKey, version: o.APIVersion}
		if o.API != codec.Name(codec.KeyAddRaftVoter) {
			a.txnKey = s.txnKey
		}
		id := int32(binary.BigEndian.Uint32(frame[8:]))
		s.pending[id] = append(s.pending[id], a)
	}

	if o.APIKey != codec.KeySASLHandshake || o.APIVersion != 0 {
		return
	}

	switch {
	case o.Kind == codec.Request:
		s.brokerTokens = rawSASLTokenCount(frame[min(o.Body, len(frame)):])
		s.tokens[codec.Request] = s.brokerTokens
	case binary.BigEndian.Uint16(frame[8:]) != 0:
		s.tokens[codec.Request] = 0 // the broker refused the mechanism, so normal requests follow
	case s.fixed != nil:
		s.tokens[codec.Response] = allTokens
	default:
		s.tokens[codec.Response] = s.brokerTokens
	}
}

// rawSASLTokenCount returns how many raw tokens each side sends after a SaslHandshake v0. body has the name of the
// mechanism.
func rawSASLTokenCount(body []byte) int {
	if len(body) < 2 || int(binary.BigEndian.Uint16(body)) != len(body)-2 {
		return allTokens
	}
	if n := codec.BareTokens(string(body[2:])); n > 0 {
		return n
	}
	return allTokens
}

// consumeSASLToken reports whether a frame is a raw SASL token, which must not be shown. Clients of Kafka 0.9 start
// with a Kerberos token; no request starts with the same byte.
func (s *session) consumeSASLToken(kind codec.Kind, frame []byte) (wasToken bool) {
	if kind == codec.Request && len(frame) > 4 && frame[4] == 0x60 {
		s.tokens = [2]int{allTokens, allTokens}
	}
	if s.tokens[kind] == 0 {
		return false
	}
	s.tokens[kind]--
	return true
}
