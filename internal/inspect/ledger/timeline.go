package ledger

import (
	"cmp"
	"slices"
	"sort"
	"strings"
	"unique"

	"github.com/ackproxy/ackproxy/internal/inspect/coverage"
	"github.com/ackproxy/ackproxy/internal/inspect/story"
	"github.com/ackproxy/ackproxy/internal/inspect/timeline"
	"github.com/ackproxy/ackproxy/internal/kafka/sharelag"
	"github.com/ackproxy/ackproxy/internal/util/micros"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// groupTimeline is the timeline of a group, which need not have had a delivery.
type groupTimeline struct {
	*timeline.Recorder
	proxies map[string]micros.Time // when each proxy last logged a request of the group
	fetched map[string]micros.Time // when the group last got a delivery or an empty response through each proxy

	longestEmptyFetch micros.Duration
}

func (groupActivity *groupTimeline) recordFetchTime(proxy string, at micros.Time) {
	groupActivity.fetched[proxy] = max(groupActivity.fetched[proxy], at)
}

func (l *Ledger) getOrAddGroupTimeline(group string) *groupTimeline {
	if l.Activities[group] == nil {
		l.Activities[strings.Clone(group)] = &groupTimeline{
			Recorder: timeline.New(&l.timelineBudget, micros.FromDuration(l.Options.Window)),
			proxies:  map[string]micros.Time{},
			fetched:  map[string]micros.Time{},
		}
	}
	return l.Activities[group]
}

func (p *Partition) timelineRecorder() *timeline.Recorder { return p.Topic.Group.activity.Recorder }

func (p *Partition) inFlightTimelineKey() timeline.Key {
	return timeline.Key{Measure: timeline.InFlight, Of: p.subject}
}

func brokerIDOf(e *story.Event) int32 { return *cmp.Or(e.Target.BrokerID, new(int32(-1))) }

func podTimelineSubject(proxy, clientID, host string) timeline.Handle {
	return unique.Make(timeline.Subject{By: timeline.ByPod, Proxy: proxy, ClientID: clientID, Host: host})
}

func brokerTimelineSubject(id int32) timeline.Handle {
	return unique.Make(timeline.Subject{By: timeline.ByBroker, Broker: id})
}

func (p *Partition) timelineSubjectAtBroker(broker int32) timeline.Handle {
	return unique.Make(timeline.Subject{
		By:        timeline.ByPartition,
		Topic:     p.Topic.ID,
		Partition: p.Index,
		Broker:    broker,
	})
}

func (p *Partition) updateLeader(id int32) {
	if p.lastEventAt == 0 || (id >= 0 && id != p.leader) {
		p.leader = id
		p.subject = p.timelineSubjectAtBroker(-1)
		p.atBroker = p.timelineSubjectAtBroker(id)
		p.brokerSubject = brokerTimelineSubject(id)
	}
}

// addRangeToTimeline counts the records of a range, for its pod and for its partition.
func (l *Ledger) addRangeToTimeline(
	measure *timeline.Measure,
	detail string,
	m *Member,
	delivery *deliveryRange,
	at micros.Time,
) {
	l.addToPodAndPartitionRows(timeline.Key{Measure: measure, Detail: detail}, m, delivery.partition, at,
		delivery.size())
}

func (l *Ledger) addToPodAndPartitionRows(
	key timeline.Key,
	m *Member,
	p *Partition,
	at micros.Time,
	records int64,
) {
	key.Of = m.Subject
	l.addToTimeline(p, key, at, records)
	key.Of = p.atBroker
	l.addToTimeline(p, key, at, records)
}

func (l *Ledger) addToTimeline(p *Partition, key timeline.Key, at micros.Time, value int64) {
	if at >= max(l.Since, 1) {
		p.timelineRecorder().Add(key, min(at, p.lastEventAt), value)
	}
}

func (l *Ledger) addBatchToTimeline(b *Batch, p *Partition) {
	m := b.Member
	l.addToTimeline(p, timeline.Key{Measure: timeline.Batches, Of: timeline.Group}, b.Acquired, 1)
	if m.fetchedAt.Intervals(micros.Second) != b.Acquired.Intervals(micros.Second) || m.fetchedFrom != p.leader {
		m.fetchedAt = b.Acquired
		m.fetchedFrom = p.leader
		p.Topic.Group.activity.recordFetchTime(m.Client.Proxy, b.Acquired)
		l.recordFetchActivity(sessionHash(m.Group, m.ID, p.leader), b.Acquired, b.Acquired, otherResponse)
		l.addToTimeline(p, timeline.Key{Measure: timeline.Lock, Of: timeline.Group}, b.Acquired, int64(b.Lock))
	}
}

func (l *Ledger) addHoldTimeToTimeline(b *Batch, delivery *deliveryRange, at micros.Time) {
	recorder := delivery.partition.timelineRecorder()
	hold := max(at.Sub(b.Acquired), 0)
	recorder.Observe(timeline.Key{Measure: timeline.MedianHold, Of: b.Member.Subject}, at, hold, delivery.size())
	recorder.Observe(timeline.Key{
		Measure: timeline.MedianHold,
		Of:      delivery.partition.subject,
	}, at, hold, delivery.size())
}

// addResponseTimeToTimeline has separate rows for responses that have also waited for records, or for a policy.
func (l *Ledger) addResponseTimeToTimeline(e *story.Event, p *Partition) {
	end := cmp.Or(e.Time.Reply, e.Time.LostAt)
	at := eventTime(e)
	if end == nil || at < l.Since || e.RecoveredFrom != "" {
		return
	}

	key, took := timeline.Key{
		Measure: timeline.MedianResponse,
		Of:      p.brokerSubject,
	}, max(micros.FromTime(*end).Sub(at), 0)
	switch {
	case len(e.Policy) > 0:
		key.Detail = timeline.WithPolicies
	case e.Request.Carrier == "share_fetch":
		key.Detail = timeline.WithFetch
	}
	p.timelineRecorder().Observe(key, at, took, 1)
}

func (l *Ledger) addAckErrorsToTimeline(e *story.Event, m *Member, p *Partition) {
	problem := cmp.Or(e.Verdict.ErrorName, e.Verdict.Reason)
	if e.Verdict.State == event.VerdictNotSent {
		problem = "not sent, " + problem
	}

	for i := range e.Ack.Asked {
		if r := &e.Ack.Asked[i]; e.Verdict.State != event.VerdictAccepted && isValidRange(r.First, r.Last) {
			l.addToPodAndPartitionRows(timeline.Key{
				Measure: timeline.Errors,
				Detail:  r.Type + ": " + problem,
			}, m, p, eventTime(e), int64(r.Last-r.First)+1)
		}
	}
}

// controlEvent is an event about a proxy itself.
type controlEvent struct {
	at   micros.Time
	text string
}

func (s *Stream) keepControlEventForTimeline(e *story.Event) {
	const maxControlEvents = 64
	c := e.Control
	s.logsFetches = s.logsFetches || c.EmptyFetches

	text := c.Kind
	switch c.Kind {
	case event.KindStart, event.KindStop, event.KindGap, event.KindRules, event.KindChaosOff:
	case event.KindChaosArmed:
		if c.DryRun {
			text += " (dry run)"
		}
	case event.KindUnreachable, event.KindReachable:
		text += " " + c.Detail
		if c.Reason == event.ReasonAllBrokers {
			text = c.Kind + ": all brokers"
		}
	default:
		return
	}

	if slices.ContainsFunc(c.Previous, func(p event.Previous) bool { return p.Ended == event.CutOff }) {
		text += " after a kill"
	}
	if coverage.IsOfPlugin(s.ID) && (c.Kind == event.KindStart || c.Kind == event.KindStop) {
		text = "audit plugin " + text
	}

	s.controls = append(s.controls[max(len(s.controls)+1-maxControlEvents, 0):], controlEvent{
		at:   eventTime(e),
		text: strings.Clone(text),
	})
}

// topicReader is a client that has received records of a topic, in a group that is not selected.
type topicReader struct{ TopicID, Group, ClientID string }

func (l *Ledger) recordReaderInOtherGroup(e *story.Event) {
	r := topicReader{TopicID: e.Target.TopicID, Group: e.Target.Group, ClientID: memberKeyOf(e).clientID}
	if e.Type == event.TypeAcquire && !l.Readers[r] && len(l.Readers) < l.Limits.Members {
		l.Readers[unique.Make(r).Value()] = true // Make copies the strings
	}
}

// TimelineOf returns the timeline of some topics of one group.
func (v *View) TimelineOf(topics []*Topic) *timeline.Series {
	group := topics[0].Group.Name
	groupActivity := cmp.Or(v.Activities[group], &groupTimeline{
		Recorder: timeline.New(nil, micros.FromDuration(v.Options.Window)),
	})

	to := v.End
	names := map[string]string{}
	for _, t := range topics {
		to = max(to, v.LogCompleteUntil(t))
		names[t.ID] = t.Title()
		if v.Deleted[t] {
			names[t.ID] += " (deleted)"
		}
	}

	const withoutLog = 10 * micros.Minute
	from := max(cmp.Or(v.Begin, to.Add(-withoutLog)), v.From)
	table, boundaries := groupActivity.Columns(from, to)
	proxies := v.addJoinsAndLeavesToTimeline(table, v.ByGroup[group], from)
	v.addFetchLimitsToTimeline(table, group, boundaries)

	for _, s := range v.Streams {
		proxy := coverage.ProxyOf(s.ID)
		for _, c := range s.controls {
			if c.at >= from && (proxies[proxy] || groupActivity.proxies[proxy] > 0) {
				table.Add(timeline.Key{
					Measure: timeline.Proxy,
					Detail:  c.text,
					Of:      podTimelineSubject(proxy, "", ""),
				}, c.at, 1)
			}
		}
	}

	for _, t := range topics {
		for _, account := range v.Accounts[t] {
			for _, h := range v.Held[account.Partition] {
				if h.Until == 0 {
					table.RaiseGauge(account.inFlightTimelineKey(), h.Batch.Acquired, slices.Max(boundaries), h.Size)
				}
			}
			v.addArrivalsAndLagToTimeline(table, account, boundaries, to)
		}
	}

	series := table.Series(names)
	for i := range series.Rows {
		if limit := v.GroupConfig(topics[0])[sharelag.Window]; limit != "" && series.Rows[i].Is(timeline.InFlight) {
			series.Rows[i].Detail = "limit " + limit
		}
	}
	return series
}

// addJoinsAndLeavesToTimeline adds when members were first seen, and when they left. It returns their proxies.
func (v *View) addJoinsAndLeavesToTimeline(
	table *timeline.Recorder,
	members []*Member,
	from micros.Time,
) (proxies map[string]bool) {
	proxies = map[string]bool{}
	seen := map[string]Span{} // a member outlives a proxy, and may use several
	for _, m := range members {
		seen[m.ID] = seen[m.ID].With(Span{From: m.FirstSeen, To: m.LastSeen})
		proxies[m.Client.Proxy] = true
	}

	for _, m := range members {
		if m.FirstSeen == seen[m.ID].From && m.FirstSeen >= from {
			table.Add(timeline.Key{Measure: timeline.NewMembers, Of: m.Subject}, m.FirstSeen, 1)
		}

		left := timeline.Key{Measure: timeline.MembersLeft, Of: m.Subject}
		switch {
		case m.LastSeen < max(seen[m.ID].To, from):
		case m.ClosedAt.Add(micros.Second) >= m.LastSeen:
			table.Add(left, m.ClosedAt, 1)
		case m.leftAt.Add(micros.Second) >= m.LastSeen, v.IsUnlisted(m):
			left.Detail = timeline.LeftWithoutClose
			table.Add(left, m.LastSeen, 1)
		}
	}

	return proxies
}

// addArrivalsAndLagToTimeline adds what the brokers report about a partition. They know only the present lag. The
// earlier one is the distance from the log's highest delivery to the end that the partition had.
func (v *View) addArrivalsAndLagToTimeline(
	table *timeline.Recorder,
	account *Account,
	boundaries []micros.Time,
	to micros.Time,
) {
	if account.Broker == nil || account.Broker.Log == nil {
		return
	}

	const slack = 10 * micros.Second // the web UI asks every 5 s, so its newest column need not flicker
	snapshotAt := micros.FromTime(v.Brokers.At)
	subject := account.timelineSubjectAtBroker(-1)
	if account.Broker.Lag != nil && to >= v.QueriedAt {
		table.Add(timeline.Key{Measure: timeline.Lag, Detail: timeline.LagNow, Of: subject}, to, *account.Broker.Lag)
	}

	for i, start := range boundaries[:len(boundaries)-1] {
		at := min(boundaries[i+1], to)
		// what has arrived since the brokers' response is not known
		if start >= snapshotAt || at > snapshotAt.Add(slack) {
			break
		}

		before, knownBefore := v.Brokers.EndAt(account.Broker, start)
		end, known := v.Brokers.EndAt(account.Broker, at)
		if known && knownBefore {
			table.Add(timeline.Key{Measure: timeline.Arrived, Of: subject}, start, max(end-before, 0))
		}

		missesOtherProxies := v.OneProxy && account.Balance.Unknown > 0
		if !known || len(account.progress) == 0 || missesOtherProxies {
			continue
		}

		delivered := account.firstOffsetOfPeriod().Offset()
		if n := sort.Search(len(account.progress), func(i int) bool {
			return account.progress[i].highestAt > at
		}); n > 0 {
			delivered = account.progress[n-1].firstDeliveriesEnd
		}

		table.Add(timeline.Key{
			Measure: timeline.Lag,
			Detail:  timeline.LagBeyondLog,
			Of:      subject,
		}, start, max(end-delivered, 0))
	}
}
