// Package golden has a few share requests, byte by byte, as Kafka clients send them, for both ShareFetch and
// ShareAcknowledge. Use [Requests] to try out a policy.
//
// This package is plumbing. docs/library.md lists the packages for users.
package golden

import (
	_ "embed"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/policy"
)

//go:embed requests.json
var requestsJSON []byte

// Request is one request that acknowledges records, or closes a session.
type Request struct {
	Name    string
	Request *policy.Request // as the proxy shows it to policies
}

// Requests returns new copies of all requests. Each has its own frame.
func Requests() []Request { return RequestsOf("", "") }

// RequestsOf returns the requests with another client id and share group. Empty values change nothing.
func RequestsOf(clientID, group string) []Request {
	var in []struct{ Name, Hex string }
	if err := json.Unmarshal(requestsJSON, &in); err != nil {
		panic(err) // cannot happen: a test reads the same data
	}

	out := make([]Request, len(in))
	for i, r := range in {
		frame, err := hex.DecodeString(r.Hex)
		if err != nil {
			panic(err)
		}
		out[i] = Request{
			Name:    r.Name,
			Request: mustDecodeRequest(r.Name, replaceClientAndGroupID(frame, clientID, group)),
		}
	}

	return out
}

// replaceClientAndGroupID replaces the client id, which follows the first 12 bytes, and the group id, which comes first
// in the body.
func replaceClientAndGroupID(frame []byte, clientID, group string) []byte {
	h, body, _, _ := codec.DecodeRequestHeader(frame, -1)
	size, n := binary.Uvarint(frame[body:])
	client := frame[12 : 14+len(h.ClientID)]
	tags := frame[14+len(h.ClientID) : body]
	name := frame[body : body+n+max(0, int(size)-1)]
	rest := frame[body+n+max(0, int(size)-1):]

	if clientID != "" {
		client = append(binary.BigEndian.AppendUint16(nil, uint16(len(clientID))), clientID...)
	}
	if group != "" {
		name = append(binary.AppendUvarint(nil, uint64(len(group))+1), group...)
	}

	out := slices.Concat(frame[:12], client, tags, name, rest)
	codec.SetSize(out)
	return out
}

func mustDecodeRequest(name string, frame []byte) *policy.Request {
	h, body, outcome, problem := codec.DecodeRequestHeader(frame, -1)
	now := time.Now()
	r := &policy.Request{
		Conn: &policy.Conn{
			ID:       "c-1",
			Listener: "bootstrap",
			BrokerID: -1,
			Client:   "192.0.2.1:50000",
			Upstream: "kafka-1.example.com:9092",
			Opened:   now.Add(-time.Minute),
		},
		Principal:     policy.Principal{Name: "User:golden", Source: "sasl:PLAIN", VerifiedBy: "broker"},
		Software:      "golden/1",
		APIKey:        h.APIKey,
		APIVersion:    h.APIVersion,
		CorrelationID: h.CorrelationID,
		ClientID:      h.ClientID,
		Frame:         frame,
		Received:      now,
	}

	switch h.APIKey {
	case codec.KeyShareFetch:
		var m codec.ShareFetchRequest
		r.Carrier = policy.ShareFetch
		r.Decode, r.Problem = m.Decode(frame[body:], body, h.APIVersion)
		r.GroupID = m.GroupID
		r.MemberID = m.MemberID
		r.SessionEpoch = m.ShareSessionEpoch
		r.RenewAck = m.IsRenewAck
		r.Topics = m.Topics
	case codec.KeyShareAcknowledge:
		var m codec.ShareAcknowledgeRequest
		r.Carrier = policy.ShareAcknowledge
		r.Decode, r.Problem = m.Decode(frame[body:], body, h.APIVersion)
		r.GroupID = m.GroupID
		r.MemberID = m.MemberID
		r.SessionEpoch = m.ShareSessionEpoch
		r.RenewAck = m.IsRenewAck
		r.Topics = m.Topics
	}

	if outcome > codec.Tolerated || r.Decode > codec.Tolerated {
		panic(fmt.Sprintf("golden request %s: %v %v", name, problem, r.Problem))
	}
	return r
}
