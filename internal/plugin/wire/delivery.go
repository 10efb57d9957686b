package wire

import (
	"cmp"

	"github.com/ackproxy/ackproxy/codec"
	policyv1 "github.com/ackproxy/ackproxy/plugins/pluginpb/ackproxy/policy/v1"
	"github.com/ackproxy/ackproxy/policy"
)

// DeliveryToProto translates a delivery without its records. The result shares memory with d.
func DeliveryToProto(d *policy.Delivery) *policyv1.Delivery {
	m := &policyv1.Delivery{
		GroupId:       toValidUTF8(d.Group),
		MemberId:      toValidUTF8(d.Member),
		TopicId:       d.TopicID[:],
		Topic:         toValidUTF8(d.Topic),
		Partition:     d.Partition,
		Acquired:      acquisitionsToProto(d.Acquired),
		Markers:       d.Markers,
		Throttle:      durationToProto(d.Throttle),
		DeliveryLimit: DeliveryLimitToProto(d.DeliveryLimit),
	}

	if c := d.Client; c != nil {
		m.Connection = connToProto(c.Conn)
		m.Principal = principalToProto(c.Principal)
		m.Software = toValidUTF8(c.Software)
		m.ClientId = toValidUTF8(c.ClientID)
	}
	return m
}

// DeliveryFromProto is the inverse of DeliveryToProto.
func DeliveryFromProto(m *policyv1.Delivery) (*policy.Delivery, error) {
	id, err := parseTopicID(m.GetTopicId())
	if err != nil {
		return nil, err
	}

	return &policy.Delivery{
		Client: &policy.Client{
			Conn:      connFromProto(m.GetConnection()),
			Principal: principalFromProto(m.GetPrincipal()),
			ClientID:  m.GetClientId(),
			Software:  m.GetSoftware(),
		},
		Group:         m.GetGroupId(),
		Member:        m.GetMemberId(),
		TopicID:       id,
		Topic:         m.GetTopic(),
		Partition:     m.GetPartition(),
		Acquired:      pastAcquisitionsFromProto(m.GetAcquired()),
		Records:       NoRecords{},
		Markers:       m.GetMarkers(),
		Throttle:      m.GetThrottle().AsDuration(),
		DeliveryLimit: deliveryLimitFromProto(m.GetDeliveryLimit()),
	}, nil
}

// LapseToProto translates a lapse without its records. The result shares memory with l.
func LapseToProto(l *policy.Lapse) *policyv1.Lapse {
	return &policyv1.Lapse{
		Delivery:        DeliveryToProto(&l.Delivery),
		Reason:          policyv1.LapseReason(l.Why) + 1,
		Noticed:         timeToProto(l.At),
		NewLeaderUnseen: l.NewLeaderUnseen,
		BrokerStalled:   l.BrokerStalled,
	}
}

// LapseFromProto is the inverse of LapseToProto.
func LapseFromProto(m *policyv1.Lapse) (*policy.Lapse, error) {
	d, err := DeliveryFromProto(m.GetDelivery())
	if err != nil {
		return nil, err
	}
	return &policy.Lapse{
		Delivery:        *d,
		Why:             policy.LapseReason(m.GetReason() - 1),
		At:              timeFromProto(m.GetNoticed()),
		NewLeaderUnseen: m.GetNewLeaderUnseen(),
		BrokerStalled:   m.GetBrokerStalled(),
	}, nil
}

// DeliveryLimitToProto returns nil for a limit that is not set.
func DeliveryLimitToProto(limit policy.DeliveryLimit) *policyv1.DeliveryLimit {
	if limit.Count == 0 {
		return nil
	}

	m := &policyv1.DeliveryLimit{Count: int32(limit.Count), Source: policyv1.LimitSource_LIMIT_SOURCE_ASSUMED}
	switch limit.Source {
	case policy.LimitFromBroker:
		m.Source = policyv1.LimitSource_LIMIT_SOURCE_BROKER
	case policy.LimitConfigured:
		m.Source = policyv1.LimitSource_LIMIT_SOURCE_CONFIGURED
	}
	return m
}

// deliveryLimitFromProto assumes the default for a limit that is not set. With 0, each attempt would be the last.
func deliveryLimitFromProto(m *policyv1.DeliveryLimit) policy.DeliveryLimit {
	count := cmp.Or(int(m.GetCount()), policy.DefaultDeliveryLimit)
	switch m.GetSource() {
	case policyv1.LimitSource_LIMIT_SOURCE_BROKER:
		return policy.DeliveryLimit{Count: count, Source: policy.LimitFromBroker}
	case policyv1.LimitSource_LIMIT_SOURCE_CONFIGURED:
		return policy.DeliveryLimit{Count: count, Source: policy.LimitConfigured}
	}
	return policy.DeliveryLimit{Count: count, Source: policy.LimitAssumed}
}

// NoRecords stands for the records that a plugin can read only during a decision.
type NoRecords struct{}

// Record implements policy.Records.
func (NoRecords) Record(codec.UUID, int32, int64) (policy.Record, error) {
	return policy.Record{}, policy.ErrNotKept
}
