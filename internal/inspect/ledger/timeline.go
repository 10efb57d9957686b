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
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// activity is the timeline of a group, which need not have had a delivery.
type activity struct {
	*timeline.Recorder
	proxies map[string]int64 // when each proxy last logged a request of the group
	fetched map[string]int64 // when the group last got a delivery or an empty response through each proxy
}

func (of *activity) noteFetched(proxy string, at int64) {
	of.fetched[proxy] = max(of.fetched[proxy], at)
}

func (a *Ledger) activityOf(group string) *activity {
	if a.Activities[group] == nil {
		a.Activities[strings.Clone(group)] = &activity{
			Recorder: timeline.New(&a.timelineBudget, a.Options.Window.Microseconds()), proxies: map[string]int64{}, fetched: map[string]int64{},
		}
	}
	return a.Activities[group]
}

func (p *Partition) timeline() *timeline.Recorder { return p.Topic.Group.activity.Recorder }

func (p *Partition) inFlight() timeline.Key {
	return timeline.Key{Measure: timeline.InFlight, Of: p.subject}
}

func brokerOf(e *story.Event) int32 { return *cmp.Or(e.Target.BrokerID, new(int32(-1))) }

func podSubject(proxy, clientID, host string) timeline.Handle {
	return unique.Make(timeline.Subject{By: timeline.ByPod, Proxy: proxy, ClientID: clientID, Host: host})
}

func brokerSubject(id int32) timeline.Handle {
	return unique.Make(timeline.Subject{By: timeline.ByBroker, Broker: id})
}

func (p *Partition) subjectAt(broker int32) timeline.Handle {
	return unique.Make(timeline.Subject{By: timeline.ByPartition, Topic: p.Topic.ID, Partition: p.Index, Broker: broker})
}

func (p *Partition) noteBroker(id int32) {
	if p.lastLine == 0 || id >= 0 && id != p.leader {
		p.leader = id
		p.subject = p.subjectAt(-1)
		p.atBroker = p.subjectAt(id)
		p.brokerSubject = brokerSubject(id)
	}
}

// record counts the records of a range, for its pod and for its partition.
func (a *Ledger) record(what *timeline.Measure, detail string, m *Member, d *part, at int64) {
	a.recordBoth(timeline.Key{Measure: what, Detail: detail}, m, d.partition, at, d.size())
}

func (a *Ledger) recordBoth(key timeline.Key, m *Member, p *Partition, at, records int64) {
	key.Of = m.Subject
	a.recordFor(p, key, at, records)
	key.Of = p.atBroker
	a.recordFor(p, key, at, records)
}

func (a *Ledger) recordFor(p *Partition, key timeline.Key, at, value int64) {
	if at >= max(a.Since, 1) {
		p.timeline().Add(key, min(at, p.lastLine), value)
	}
}

func (a *Ledger) recordBatch(b *Batch, p *Partition) {
	m := b.Member
	a.recordFor(p, timeline.Key{Measure: timeline.Batches, Of: timeline.Group}, b.Acquired, 1)
	if m.fetchedAt/Second != b.Acquired/Second || m.fetchedFrom != p.leader {
		m.fetchedAt = b.Acquired
		m.fetchedFrom = p.leader
		p.Topic.Group.activity.noteFetched(m.Client.Proxy, b.Acquired)
		a.noteFetches(sessionHash(m.Group, m.ID, p.leader), b.Acquired, b.Acquired)
		a.recordFor(p, timeline.Key{Measure: timeline.Lock, Of: timeline.Group}, b.Acquired, b.Lock)
	}
}

func (a *Ledger) recordHold(b *Batch, d *part, at int64) {
	of := d.partition.timeline()
	hold := max(at-b.Acquired, 0)
	of.Observe(timeline.Key{Measure: timeline.MedianHold, Of: b.Member.Subject}, at, hold, d.size())
	of.Observe(timeline.Key{Measure: timeline.MedianHold, Of: d.partition.subject}, at, hold, d.size())
}

// addResponseTimeToTimeline has separate rows for responses that have also waited for records, or for a policy.
func (a *Ledger) recordAnswer(e *story.Event, p *Partition) {
	end := cmp.Or(e.Time.Reply, e.Time.LostAt)
	at := e.At().UnixMicro()
	if end == nil || at < a.Since || e.RecoveredFrom != "" {
		return
	}
	key, took := timeline.Key{Measure: timeline.MedianAnswer, Of: p.brokerSubject}, max(end.UnixMicro()-at, 0)
	switch {
	case len(e.Policy) > 0:
		key.Detail = "with policies"
	case e.Request.Carrier == "share_fetch":
		key.Detail = "with a fetch"
	}
	p.timeline().Observe(key, at, took, 1)
}

func (a *Ledger) recordErrors(e *story.Event, m *Member, p *Partition) {
	problem := cmp.Or(e.Verdict.ErrorName, e.Verdict.Reason)
	if e.Verdict.State == event.VerdictNotSent {
		problem = "not sent, " + problem
	}
	for i := range e.Ack.Asked {
		if r := &e.Ack.Asked[i]; e.Verdict.State != event.VerdictAccepted && validRange(r.First, r.Last) {
			a.recordBoth(timeline.Key{Measure: timeline.Errors, Detail: r.Type + ": " + problem}, m, p, e.At().UnixMicro(), int64(r.Last-r.First)+1)
		}
	}
}

// control is an event about a proxy itself.
type control struct {
	at   int64
	text string
}

func (s *Stream) noteControl(e *story.Event) {
	const mostControls = 64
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
	s.controls = append(s.controls[max(len(s.controls)+1-mostControls, 0):], control{e.At().UnixMicro(), strings.Clone(text)})
}

// reader is a client that has received records of a topic, in a group that is not selected.
type reader struct{ TopicID, Group, ClientID string }

func (a *Ledger) noteReader(e *story.Event) {
	r := reader{e.Target.TopicID, e.Target.Group, memberKeyOf(e).clientID}
	if e.Type == event.TypeAcquire && !a.Readers[r] && len(a.Readers) < a.Limits.Members {
		a.Readers[unique.Make(r).Value()] = true // Make copies the strings
	}
}

// TimelineOf returns the timeline of some topics of one group.
func (v *View) TimelineOf(topics []*Topic) *timeline.Series {
	group := topics[0].Group.Name
	of := cmp.Or(v.Activities[group], &activity{Recorder: timeline.New(nil, v.Options.Window.Microseconds())})
	to := v.End
	names := map[string]string{}
	for _, t := range topics {
		to = max(to, v.PresentOf(t))
		names[t.ID] = t.Title()
		if v.Deleted[t] {
			names[t.ID] += " (deleted)"
		}
	}
	const withoutLog = 10 * Minute
	from := max(cmp.Or(v.Begin, to-withoutLog), v.From)
	table, boundaries := of.Columns(from, to)
	proxies := v.addMembers(table, v.ByGroup[group], from)
	v.addFetchLimits(table, group, boundaries)
	for _, s := range v.Streams {
		proxy := coverage.ProxyOf(s.ID)
		for _, c := range s.controls {
			if c.at >= from && (proxies[proxy] || of.proxies[proxy] > 0) {
				table.Add(timeline.Key{Measure: timeline.Proxy, Detail: c.text, Of: podSubject(proxy, "", "")}, c.at, 1)
			}
		}
	}
	for _, t := range topics {
		for _, c := range v.Accounts[t] {
			for _, h := range v.Held[c.Partition] {
				if h.Until == 0 {
					table.Raise(c.inFlight(), h.Batch.Acquired, slices.Max(boundaries), h.Size)
				}
			}
			v.addArrivals(table, c, boundaries, to)
		}
	}
	series := table.Series(names)
	for i := range series.Rows {
		if limit := v.ConfigOf(topics[0])[sharelag.Window]; limit != "" && series.Rows[i].Is(timeline.InFlight) {
			series.Rows[i].Detail = "limit " + limit
		}
	}
	return series
}

// addMembers adds when members were first seen, and when they left. It returns their proxies.
func (v *View) addMembers(table *timeline.Recorder, members []*Member, from int64) (proxies map[string]bool) {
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
		case m.ClosedAt+Second >= m.LastSeen:
			table.Add(left, m.ClosedAt, 1)
		case m.leftAt+Second >= m.LastSeen, v.IsUnlisted(m):
			left.Detail = "without a close"
			table.Add(left, m.LastSeen, 1)
		}
	}
	return proxies
}

// addArrivals adds what the brokers report about a partition. They know only the present lag. The earlier one is the distance from the log's highest delivery to the end that the partition had.
func (v *View) addArrivals(table *timeline.Recorder, c *Account, boundaries []int64, to int64) {
	if c.Broker == nil || c.Broker.Log == nil {
		return
	}
	const slack = 10 * Second // the live page asks every 5 s, so its newest column need not flicker
	answered := v.Brokers.At.UnixMicro()
	subject := c.subjectAt(-1)
	if c.Broker.Lag != nil && to >= v.Asked {
		table.Add(timeline.Key{Measure: timeline.Lag, Detail: timeline.LagNow, Of: subject}, to, *c.Broker.Lag)
	}
	for i, start := range boundaries[:len(boundaries)-1] {
		at := min(boundaries[i+1], to)
		if start >= answered || at > answered+slack { // what has arrived since the brokers' response is not known
			break
		}
		before, knownBefore := v.Brokers.EndAt(c.Broker, start)
		end, known := v.Brokers.EndAt(c.Broker, at)
		if known && knownBefore {
			table.Add(timeline.Key{Measure: timeline.Arrived, Of: subject}, start, max(end-before, 0))
		}
		missesOtherProxies := v.OneProxy && c.Balance.Unknown > 0
		if !known || len(c.progress) == 0 || missesOtherProxies {
			continue
		}
		delivered := c.beginning() - 1
		if n := sort.Search(len(c.progress), func(i int) bool { return c.progress[i].highestAt > at }); n > 0 {
			delivered = c.progress[n-1].highestNew
		}
		table.Add(timeline.Key{Measure: timeline.Lag, Detail: timeline.LagBeyondLog, Of: subject}, start, max(end-delivered, 0))
	}
}
