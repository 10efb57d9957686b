package coverage

import (
	"slices"
	"strings"
	"time"

	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// Fetches are fetches of a group whose responses no proxy has seen. The broker may have given each of them any record
// that was waiting, which uses up a delivery without an event.
type Fetches struct {
	Group, Stream string
	From, To      time.Time
	Count         int64
	Limit         int // the group's delivery limit, if the proxy knew it; otherwise 0

	source fetchSource
}

// fetchSource tells fetches apart that must not be added up. A partition has one leader, and a fetch with
// acknowledgements is in two kinds of event of its proxy.
type fetchSource struct {
	broker int32
	inAck  bool
}

// UnansweredFetches returns the fetches that an event reports. Older logs, and the log of a killed proxy, show only
// fetches that had acknowledgements.
func UnansweredFetches(e *event.Event) (f Fetches, ok bool) {
	if c := e.Control; c != nil && c.Kind == event.KindUnanswered && c.Fetches != nil {
		return Fetches{
			Group:  c.Fetches.Group,
			Stream: originStream(e),
			From:   c.From,
			To:     c.To,
			Count:  c.Fetches.Count,
			Limit:  c.Fetches.DeliveryLimit,
			source: fetchSource{broker: c.Fetches.BrokerID},
		}, true
	}

	takesRecords := e.Request.Carrier == "share_fetch" && !e.Request.RenewAck && !e.Request.ClosesSession
	gotResponse := e.Time.Reply != nil && e.Verdict.Reason == ""
	acksKnownDelivery := e.Type == event.TypeAck && len(e.Ack.Delivery) > 0
	if gotResponse || !takesRecords || !acksKnownDelivery {
		return f, false
	}

	f = Fetches{Group: e.Target.Group, Stream: originStream(e), From: e.At(), To: e.At(), Count: 1}
	if e.Ack.LimitSource != event.LimitAssumed {
		f.Limit = e.Ack.DeliveryLimit
	}

	f.source.inAck = true
	if e.Target.BrokerID != nil {
		f.source.broker = *e.Target.BrokerID
	}
	if e.Time.LostAt != nil {
		f.To = *e.Time.LostAt
	}
	return f, e.Verdict.State == event.VerdictUnknown && e.Verdict.Scope != "partition"
}

// Unanswered has the latest unanswered fetches of one group, oldest first.
type Unanswered []Fetches

// With returns the list with f added, unless it has f already. It copies the strings of f.
func (u Unanswered) With(f Fetches) Unanswered {
	const maxEntries = 256 // enough for the highest delivery limit at ten brokers
	same := func(o Fetches) bool { return o.Stream == f.Stream && o.source == f.source && o.From.Equal(f.From) }
	if slices.ContainsFunc(u, same) {
		return u
	}
	f.Group = strings.Clone(f.Group)
	f.Stream = strings.Clone(f.Stream)
	i, _ := slices.BinarySearchFunc(u, f.To, func(o Fetches, to time.Time) int { return o.To.Compare(to) })
	u = slices.Insert(u, i, f)
	return slices.Delete(u, 0, max(len(u)-maxEntries, 0))
}

// DeliveriesUsedSince returns how many deliveries of one record the fetches may have used up from a time on, and the
// limit that the latest one states. The time is by the clock of a stream, from which the others may differ by skew.
func (u Unanswered) DeliveriesUsedSince(at time.Time, stream string, skew time.Duration) (deliveries int64, limit int) {
	first, _ := slices.BinarySearchFunc(u, at.Add(-skew), func(o Fetches, at time.Time) int { return o.To.Compare(at) })
	if first == len(u) {
		return 0, 0
	}

	type key struct {
		stream string
		fetchSource
	}

	bySource := map[key]int64{}
	byBroker := map[int32]int64{}
	for _, f := range u[first:] {
		if f.Stream == stream && f.To.Before(at) {
			continue
		}

		own := key{stream: f.Stream, fetchSource: f.source}
		other := key{stream: f.Stream, fetchSource: fetchSource{broker: f.source.broker, inAck: !f.source.inAck}}
		before := max(bySource[own], bySource[other])
		bySource[own] += min(f.Count, maxFetchCount)
		byBroker[f.source.broker] += max(bySource[own]-before, 0)
		deliveries = max(deliveries, byBroker[f.source.broker])

		if f.Limit > 0 {
			limit = f.Limit
		}
	}

	return deliveries, limit
}

// maxFetchCount keeps a damaged event from overflowing a sum.
const maxFetchCount = 1 << 32
