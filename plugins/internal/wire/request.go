package wire

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/ackproxy/ackproxy/codec"
	policyv1 "github.com/ackproxy/ackproxy/plugins/pluginpb/ackproxy/policy/v1"
	"github.com/ackproxy/ackproxy/policy"
)

// maxRanges limits the ranges in one message. A frame of 100 MiB can contain just as many ranges, and each needs about
// a hundred bytes here.
const maxRanges = 1 << 17

// ErrTooLarge means that a request or an outcome is too large for a plugin.
var ErrTooLarge = fmt.Errorf("too large for the plugin: %w", policy.ErrTooMuch)

// FromRequest translates a request, with its frame if withFrame is true. The result shares no memory with r.
func FromRequest(r *policy.Request, frame bool) (*policyv1.Request, error) {
	m := fromRequest(r, frame)
	ranges := 0
	for i := range r.Partitions {
		ranges += len(r.Partitions[i].Ranges) + len(r.Partitions[i].Acquired) + len(r.Partitions[i].Changed)
	}
	if ranges > maxRanges {
		return nil, fmt.Errorf("%d ranges: %w", ranges, ErrTooLarge)
	}
	m.Partitions = make([]*policyv1.Partition, len(r.Partitions))
	for i := range r.Partitions {
		m.Partitions[i] = fromPartition(&r.Partitions[i])
	}
	return m, nil
}

func fromRequest(r *policy.Request, frame bool) *policyv1.Request {
	m := &policyv1.Request{
		Connection: fromConn(r.Conn),
		Principal:  fromPrincipal(r.Principal),
		Software:   text(r.Software),
		ApiKey:     int32(r.APIKey), ApiVersion: int32(r.APIVersion), CorrelationId: r.CorrelationID,
		ClientId: nullable(r.ClientID), GroupId: nullable(r.GroupID), MemberId: nullable(r.MemberID),
		Carrier: policyv1.Carrier(r.Carrier) + 1, Decoding: policyv1.Decoding(r.Decode) + 1,
		SessionEpoch: r.SessionEpoch, RenewAck: r.RenewAck,
		Received: timestamp(r.Received),
	}
	if p := r.Problem; p != nil {
		m.Problem = &policyv1.Problem{Reason: text(p.Reason), At: int32(p.At), Field: text(p.Field)}
	}
	if frame {
		m.Frame = append([]byte(nil), r.Frame...)
	}
	return m
}

func fromPrincipal(p policy.Principal) *policyv1.Principal {
	return &policyv1.Principal{Name: text(p.Name), Source: text(p.Source), VerifiedBy: text(p.VerifiedBy), Claim: text(p.Claim)}
}

func toPrincipal(m *policyv1.Principal) policy.Principal {
	return policy.Principal{Name: m.GetName(), Source: m.GetSource(), VerifiedBy: m.GetVerifiedBy(), Claim: m.GetClaim()}
}

func fromConn(c *policy.Conn) *policyv1.Connection {
	if c == nil {
		return nil
	}
	return &policyv1.Connection{
		Id: c.ID, Listener: text(c.Listener), BrokerId: c.BrokerID, Client: text(c.Client), Upstream: text(c.Upstream), Opened: timestamp(c.Opened),
		LoadBalancer: text(c.LoadBalancer),
	}
}

func fromPartition(p *policy.Partition) *policyv1.Partition {
	m := &policyv1.Partition{
		TopicId: append([]byte(nil), p.TopicID[:]...), Topic: text(p.Topic), Index: p.Index, Malformed: p.Malformed,
		Ranges: make([]*policyv1.Range, len(p.Ranges)),
	}
	made := make([]policyv1.Range, len(p.Ranges))
	for i, r := range p.Ranges {
		made[i].First = r.First
		made[i].Last = r.Last
		made[i].Type = policyv1.AcknowledgeType(r.Type)
		m.Ranges[i] = &made[i]
	}
	m.Acquired = fromAcquired(p.Acquired)
	m.Changed = fromPieces(p.Changed)
	return m
}

// ToRequest is the inverse of RequestToProto. If m has a frame, the request is decoded from it, so that the result is the same as in the proxy.
func ToRequest(m *policyv1.Request) (*policy.Request, error) {
	if m == nil {
		return nil, errors.New("no request")
	}
	r := &policy.Request{
		Conn:      toConn(m.GetConnection()),
		Principal: toPrincipal(m.GetPrincipal()),
		Software:  m.GetSoftware(),
		APIKey:    int16(m.GetApiKey()), APIVersion: int16(m.GetApiVersion()), CorrelationID: m.GetCorrelationId(),
		ClientID: bytesOf(m.ClientId), GroupID: bytesOf(m.GroupId), MemberID: bytesOf(m.MemberId),
		Carrier: policy.Carrier(m.GetCarrier() - 1), Decode: codec.Outcome(m.GetDecoding() - 1),
		SessionEpoch: m.GetSessionEpoch(), RenewAck: m.GetRenewAck(),
		Received: timeOf(m.GetReceived()),
		Frame:    m.GetFrame(),
	}
	if m.GetCarrier() < policyv1.Carrier_CARRIER_SHARE_FETCH || r.Carrier > policy.TxnShareAcknowledge {
		return nil, fmt.Errorf("unknown carrier %d", m.GetCarrier())
	}
	if p := m.GetProblem(); p != nil {
		r.Problem = &codec.Problem{Reason: p.GetReason(), At: int(p.GetAt()), Field: p.GetField()}
	}
	for _, p := range m.GetPartitions() {
		partition, err := toPartition(p)
		if err != nil {
			return nil, err
		}
		r.Partitions = append(r.Partitions, partition)
	}
	readFrame(r)
	return r, nil
}

// readFrame fills in the fields that come from a decoded frame.
func readFrame(r *policy.Request) {
	if len(r.Frame) == 0 || r.Decode > codec.Tolerated {
		return
	}
	txnKey := int16(-1)
	if r.Carrier == policy.TxnShareAcknowledge {
		txnKey = r.APIKey
	}
	h, body, outcome, _ := codec.DecodeRequestHeader(r.Frame, txnKey)
	if outcome > codec.Tolerated {
		return
	}
	r.ClientID = h.ClientID
	payload := r.Frame[body:]
	switch {
	case r.APIKey == codec.KeyShareFetch:
		var b codec.ShareFetchRequest
		if o, _ := b.Decode(payload, body, r.APIVersion); o <= codec.Tolerated {
			r.GroupID = b.GroupID
			r.MemberID = b.MemberID
			r.Topics = b.Topics
		}
	case r.APIKey == codec.KeyShareAcknowledge:
		var b codec.ShareAcknowledgeRequest
		if o, _ := b.Decode(payload, body, r.APIVersion); o <= codec.Tolerated {
			r.GroupID = b.GroupID
			r.MemberID = b.MemberID
			r.Topics = b.Topics
		}
	case r.Carrier == policy.TxnShareAcknowledge:
		var b codec.TxnShareAcknowledgeRequest
		if o, _ := b.Decode(payload, body, r.APIVersion); o <= codec.Tolerated {
			r.GroupID = b.GroupID
			r.MemberID = b.MemberID
			r.Topics = b.Topics
		}
	}
}

func toConn(m *policyv1.Connection) *policy.Conn {
	return &policy.Conn{
		ID: m.GetId(), Listener: m.GetListener(), BrokerID: m.GetBrokerId(), Client: m.GetClient(), Upstream: m.GetUpstream(),
		Opened: timeOf(m.GetOpened()), LoadBalancer: m.GetLoadBalancer(),
	}
}

func toPartition(m *policyv1.Partition) (policy.Partition, error) {
	id, err := uuid(m.GetTopicId())
	p := policy.Partition{TopicID: id, Topic: m.GetTopic(), Index: m.GetIndex(), Malformed: m.GetMalformed()}
	for _, r := range m.GetRanges() {
		p.Ranges = append(p.Ranges, policy.Range{First: r.GetFirst(), Last: r.GetLast(), Type: int8(r.GetType())})
	}
	p.Acquired = toAcquired(m.GetAcquired())
	p.Changed = toPieces(m.GetChanged())
	return p, err
}

func uuid(b []byte) (id codec.UUID, err error) {
	if len(b) != len(id) {
		return id, fmt.Errorf("a topic id of %d bytes, not %d", len(b), len(id))
	}
	copy(id[:], b)
	return id, nil
}

// text returns valid UTF-8, because proto3 cannot encode anything else.
func text(s string) string { return strings.ToValidUTF8(s, "\uFFFD") }

func nullable(b []byte) *string {
	if b == nil {
		return nil
	}
	s := text(string(b))
	return &s
}

func bytesOf(s *string) []byte {
	if s == nil {
		return nil
	}
	return append([]byte{}, *s...)
}

func timestamp(t time.Time) *timestamppb.Timestamp {
	if t.IsZero() {
		return nil
	}
	return timestamppb.New(t)
}

func timeOf(m *timestamppb.Timestamp) time.Time {
	if m == nil {
		return time.Time{}
	}
	return m.AsTime()
}

func duration(d time.Duration) *durationpb.Duration {
	if d == 0 {
		return nil
	}
	return durationpb.New(d)
}
