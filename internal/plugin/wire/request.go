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

// RequestToProto translates a request, with its frame if withFrame is true. The result shares no memory with r.
func RequestToProto(r *policy.Request, withFrame bool) (*policyv1.Request, error) {
	m := requestMetadataToProto(r, withFrame)
	ranges := 0
	for i := range r.Partitions {
		ranges += len(r.Partitions[i].Ranges) + len(r.Partitions[i].Acquired) + len(r.Partitions[i].Changed)
	}

	if ranges > maxRanges {
		return nil, fmt.Errorf("%d ranges: %w", ranges, ErrTooLarge)
	}

	m.Partitions = make([]*policyv1.Partition, len(r.Partitions))
	for i := range r.Partitions {
		m.Partitions[i] = partitionToProto(&r.Partitions[i])
	}
	if withFrame {
		m.Held = heldToProto(r.Held)
	}
	return m, nil
}

func requestMetadataToProto(r *policy.Request, withFrame bool) *policyv1.Request {
	m := &policyv1.Request{
		Connection:    connToProto(r.Conn),
		Principal:     principalToProto(r.Principal),
		Software:      toValidUTF8(r.Software),
		ApiKey:        int32(r.APIKey),
		ApiVersion:    int32(r.APIVersion),
		CorrelationId: r.CorrelationID,
		ClientId:      nullableStringToProto(r.ClientID),
		GroupId:       nullableStringToProto(r.GroupID),
		MemberId:      nullableStringToProto(r.MemberID),
		Carrier:       policyv1.Carrier(r.Carrier) + 1,
		Decoding:      policyv1.Decoding(r.Decode) + 1,
		SessionEpoch:  r.SessionEpoch,
		RenewAck:      r.RenewAck,
		Received:      timeToProto(r.Received),
		DeliveryLimit: DeliveryLimitToProto(r.DeliveryLimit),
	}

	if p := r.Problem; p != nil {
		m.Problem = &policyv1.Problem{Reason: toValidUTF8(p.Reason), At: int32(p.At), Field: toValidUTF8(p.Field)}
	}
	if withFrame {
		m.Frame = append([]byte(nil), r.Frame...)
	}
	return m
}

func principalToProto(p policy.Principal) *policyv1.Principal {
	return &policyv1.Principal{
		Name:       toValidUTF8(p.Name),
		Source:     toValidUTF8(p.Source),
		VerifiedBy: toValidUTF8(p.VerifiedBy),
		Claim:      toValidUTF8(p.Claim),
	}
}

func principalFromProto(m *policyv1.Principal) policy.Principal {
	return policy.Principal{
		Name:       m.GetName(),
		Source:     m.GetSource(),
		VerifiedBy: m.GetVerifiedBy(),
		Claim:      m.GetClaim(),
	}
}

func connToProto(c *policy.Conn) *policyv1.Connection {
	if c == nil {
		return nil
	}

	return &policyv1.Connection{
		Id:           c.ID,
		Listener:     toValidUTF8(c.Listener),
		BrokerId:     c.BrokerID,
		Client:       toValidUTF8(c.Client),
		Upstream:     toValidUTF8(c.Upstream),
		Opened:       timeToProto(c.Opened),
		LoadBalancer: toValidUTF8(c.LoadBalancer),
		Certificate:  toValidUTF8(c.Certificate),
	}
}

func partitionToProto(p *policy.Partition) *policyv1.Partition {
	m := &policyv1.Partition{
		TopicId:   append([]byte(nil), p.TopicID[:]...),
		Topic:     toValidUTF8(p.Topic),
		Index:     p.Index,
		Malformed: p.Malformed,
		Ranges:    make([]*policyv1.Range, len(p.Ranges)),
	}

	made := make([]policyv1.Range, len(p.Ranges))
	for i, r := range p.Ranges {
		made[i].First = r.First
		made[i].Last = r.Last
		made[i].Type = policyv1.AcknowledgeType(r.Type)
		m.Ranges[i] = &made[i]
	}

	m.Acquired = acquisitionsToProto(p.Acquired)
	m.Changed = piecesToProto(p.Changed)
	return m
}

// RequestFromProto is the inverse of RequestToProto. If m has a frame, the request is decoded from it, so that the
// result is the same as in the proxy.
func RequestFromProto(m *policyv1.Request) (*policy.Request, error) {
	if m == nil {
		return nil, errors.New("no request")
	}

	r := &policy.Request{
		Conn:          connFromProto(m.GetConnection()),
		Principal:     principalFromProto(m.GetPrincipal()),
		Software:      m.GetSoftware(),
		APIKey:        int16(m.GetApiKey()),
		APIVersion:    int16(m.GetApiVersion()),
		CorrelationID: m.GetCorrelationId(),
		ClientID:      nullableStringFromProto(m.ClientId),
		GroupID:       nullableStringFromProto(m.GroupId),
		MemberID:      nullableStringFromProto(m.MemberId),
		Carrier:       policy.Carrier(m.GetCarrier() - 1),
		Decode:        codec.Outcome(m.GetDecoding() - 1),
		SessionEpoch:  m.GetSessionEpoch(),
		RenewAck:      m.GetRenewAck(),
		Received:      timeFromProto(m.GetReceived()),
		Frame:         m.GetFrame(),
		DeliveryLimit: deliveryLimitFromProto(m.GetDeliveryLimit()),
	}

	if m.GetCarrier() < policyv1.Carrier_CARRIER_SHARE_FETCH || r.Carrier > policy.TxnShareAcknowledge {
		return nil, fmt.Errorf("unknown carrier %d", m.GetCarrier())
	}
	if p := m.GetProblem(); p != nil {
		r.Problem = &codec.Problem{Reason: p.GetReason(), At: int(p.GetAt()), Field: p.GetField()}
	}

	for _, p := range m.GetPartitions() {
		partition, err := partitionFromProto(p)
		if err != nil {
			return nil, err
		}
		r.Partitions = append(r.Partitions, partition)
	}

	var err error
	if r.Held, err = heldFromProto(m); err != nil {
		return nil, err
	}

	fillRequestFromFrame(r)
	return r, nil
}

// fillRequestFromFrame fills in the fields that come from a decoded frame.
func fillRequestFromFrame(r *policy.Request) {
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
			r.TransactionalID = b.TransactionalID
			r.ProducerID = b.ProducerID
			r.ProducerEpoch = b.ProducerEpoch
		}
	}
}

func connFromProto(m *policyv1.Connection) *policy.Conn {
	return &policy.Conn{
		ID:           m.GetId(),
		Listener:     m.GetListener(),
		BrokerID:     m.GetBrokerId(),
		Client:       m.GetClient(),
		Upstream:     m.GetUpstream(),
		Opened:       timeFromProto(m.GetOpened()),
		LoadBalancer: m.GetLoadBalancer(),
		Certificate:  m.GetCertificate(),
	}
}

func partitionFromProto(m *policyv1.Partition) (policy.Partition, error) {
	id, err := parseTopicID(m.GetTopicId())
	p := policy.Partition{TopicID: id, Topic: m.GetTopic(), Index: m.GetIndex(), Malformed: m.GetMalformed()}
	for _, r := range m.GetRanges() {
		p.Ranges = append(p.Ranges, policy.Range{First: r.GetFirst(), Last: r.GetLast(), Type: int8(r.GetType())})
	}
	p.Acquired = acquisitionsFromProto(m.GetAcquired())
	p.Changed = piecesFromProto(m.GetChanged())
	return p, err
}

func parseTopicID(b []byte) (id codec.UUID, err error) {
	if len(b) != len(id) {
		return id, fmt.Errorf("a topic id of %d bytes, not %d", len(b), len(id))
	}
	copy(id[:], b)
	return id, nil
}

// toValidUTF8 returns valid UTF-8, because proto3 cannot encode anything else.
func toValidUTF8(s string) string { return strings.ToValidUTF8(s, "\uFFFD") }

func nullableStringToProto(b []byte) *string {
	if b == nil {
		return nil
	}
	s := toValidUTF8(string(b))
	return &s
}

func nullableStringFromProto(s *string) []byte {
	if s == nil {
		return nil
	}
	return append([]byte{}, *s...)
}

func timeToProto(t time.Time) *timestamppb.Timestamp {
	if t.IsZero() {
		return nil
	}
	return timestamppb.New(t)
}

func timeFromProto(m *timestamppb.Timestamp) time.Time {
	if m == nil {
		return time.Time{}
	}
	return m.AsTime()
}

func durationToProto(d time.Duration) *durationpb.Duration {
	if d == 0 {
		return nil
	}
	return durationpb.New(d)
}
