// Package story reconstructs the history (the Story) of a record in a share group from audit events, and has the only
// rules for a record's state. Start with Build. It never guesses: it names the gaps in the log and what it assumes, and
// the state is Unknown if it depends on a gap.
//
// The latest delivery determines the state. A gap makes a record Unknown only if it could hide what happened next. For
// a held record, the gap must be in the log of the holder's proxy. For a waiting record, it can be in the log of any
// proxy that serves the group. Gaps do not affect a settled record.
//
// Each event becomes a fact about an offset (fact.go). Facts are sorted into deliveries (lease_history.go), each with a
// small state machine (lease.go), and the deliveries are put in order (order.go). Latest is the result, which the web
// UI keeps for ranges of offsets. Build adds the history of one offset, and fold.go chooses the part that is worth
// showing.
package story

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/ackproxy/ackproxy/internal/inspect/coverage"
	"github.com/ackproxy/ackproxy/internal/inspect/limitlog"
	"github.com/ackproxy/ackproxy/internal/util/micros"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// Record is a record in one group.
type Record struct {
	Group     string `json:"group"`
	Topic     string `json:"topic"`
	TopicID   string `json:"topic_id"`
	Partition int32  `json:"partition"`
	Offset    int64  `json:"offset"`
}

// Story is what happened to a record in a group.
type Story struct {
	Record Record
	Result
	Deliveries []*Delivery        // in the order in which the broker made them; at least one
	Last       *Delivery          // the one that decides the state
	DeadLetter *event.DeadLetters // the record's latest dead letter, or nil
	ByClock    bool               // delivery counts did not determine the order, so the clocks of different proxies did
	Proxies    []string           // whose logs were read
	Gaps       []coverage.Gap     // gaps in the log that may concern the record
	Hidden     []int              // delivery counts that proxies have used to save the group's start offset, sorted
	Limits     []*limitlog.Limit  // the group's fetch limits that have delayed the record, or may delay it
	Events     []*Event           // the events of the story, in order of time

	// The caller sets these from the history of redrives.
	ReplaysKnown bool
	IsDiscarded  bool
	ReplayedTo   []string // topics
	ReplayedBy   []string // users, as the history claims
	DiscardedBy  []string // users, as the history claims
	DiscardNote  string
	Copies       []Copy
	Job          *Job // nil unless the record has scheduled retries

	latest Latest
	scope  Scope
}

// Copy is the record that a redrive has written in place of a story's.
type Copy struct {
	Topic     string
	Partition int32
	Offset    int64
	Story     *Story // in the same group; nil if the log has none
}

// Delivery is one delivery of the record to a member.
type Delivery struct {
	Count int           // from 1; 0 if unknown
	At    time.Time     // zero if unknown
	Lock  time.Duration // lock duration; 0 if unknown
	To    *Event        // an event that names the receiving member
	Steps []Step        // what happened during the delivery
	// how it ended, without regard to the delivery limit and dead letters; empty if nothing proves it
	State State

	// until the member ended the delivery or lost the record; 0 if it has not, or if that is unknown
	Held     time.Duration
	Until    time.Time // end of the lock, after all Renews; zero if unknown
	Renewals int       // Renews that the broker has applied

	Overtaken bool // the broker had made the next delivery before the member acknowledged this one
}

// Step is an event during a delivery: an acknowledgement, possibly too late, the end of the lease, or a dead letter.
type Step struct {
	Event         *Event
	At            time.Time
	Held          time.Duration // time since the delivery; 0 if unknown
	ClientAckType string        // type of the acknowledgement; empty for other events
	// type that the broker received; empty if it received none. A policy can change it.
	ForwardedAckType string
	DeadLetter       *event.DeadLetters // the dead letter that the event names, or nil
	Late             bool               // whether the member no longer held the record
	Expired          bool               // whether the lease ended with its lock
	Renewed          bool               // whether an earlier Renew had extended the lock
	// whether it is late because the broker had applied another acknowledgement of this delivery
	IsRepeatedAck bool
}

// Began returns the time of the delivery, or else of the first event about it.
func (d *Delivery) Began() time.Time {
	if d.At.IsZero() {
		return d.To.At()
	}
	return d.At
}

// Build returns the stories of the record at an offset: one for each group that received it, and one for each topic if
// a topic was created again. events has the events of the partition and of the log itself, in any order, and may repeat
// them.
func Build(offset int64, events []*Event, log Log) (stories []*Story) {
	log.Gaps = append(ReportedGaps(events, log.Sink), log.Gaps...)
	events = dropSupersededStreams(offset, events, &log)

	type subject struct{ group, topicID string }
	found := map[subject]map[offsetEvent]*Event{}  // clients can invent any number of groups
	unanswered := map[string]coverage.Unanswered{} // by group
	for _, e := range slices.Concat(events, log.Unanswered) {
		if f, ok := coverage.UnansweredFetches(&e.Event); ok {
			unanswered[f.Group] = unanswered[f.Group].With(f)
		}
	}

	for _, e := range events {
		if f, ok := offsetEventFrom(e, offset); ok {
			key := subject{group: e.Target.Group, topicID: e.Target.TopicID}
			if found[key] == nil {
				found[key] = map[offsetEvent]*Event{}
			}
			found[key][f] = e
		}
	}

	proxies := log.Proxies()
	for _, facts := range found {
		s := &Story{Record: Record{Offset: offset}, Proxies: proxies}
		if latest := s.buildDeliveries(facts); len(s.Events) > 0 {
			s.Hidden = hiddenDeliveryCounts(&s.Record, events)
			s.setResultAndGaps(&latest, &log, unanswered[s.Record.Group])
			s.Limits = log.matchingGroupLimits(s.Record.Group, s.mayBeDelayedBy)
			stories = append(stories, s)
		}
	}

	slices.SortFunc(stories, func(a, b *Story) int {
		return cmp.Or(compareEvents(a.Events[0], b.Events[0]), cmp.Compare(a.Record.Group, b.Record.Group))
	})
	return stories
}

func compareEvents(a, b *Event) int {
	return cmp.Or(a.At().Compare(b.At()), cmp.Compare(a.Stream.ID, b.Stream.ID),
		cmp.Compare(a.Stream.Seq, b.Stream.Seq))
}

// ReportedGaps returns the gaps that the log itself reports, each once.
func ReportedGaps(events []*Event, sink string) (gaps []coverage.Gap) {
	control := slices.DeleteFunc(slices.Clone(events), func(e *Event) bool { return e.Control == nil })
	slices.SortFunc(control, compareEvents)
	for _, e := range slices.CompactFunc(control, func(a, b *Event) bool { return compareEvents(a, b) == 0 }) {
		if gap, ok := coverage.Reported(&e.Event, sink); ok {
			gaps = append(gaps, gap)
		}
	}

	acksOnly := map[string]time.Time{} // the first event of each such stream
	for _, e := range events {
		first, known := acksOnly[e.Origin()]
		if coverage.IsAcksOnly(e.Origin()) && (!known || e.At().Before(first)) {
			acksOnly[e.Origin()] = e.At()
		}
	}

	for _, stream := range slices.Sorted(maps.Keys(acksOnly)) {
		gaps = append(gaps, coverage.AcksOnly(stream, acksOnly[stream], time.Time{}))
	}
	return gaps
}

// buildDeliveries runs the state machine, and keeps what it does with each event.
func (s *Story) buildDeliveries(events map[offsetEvent]*Event) Latest {
	var facts []*offsetEvent
	for f := range events {
		facts = append(facts, &f)
	}

	var history leaseHistory
	deliveryByLease := map[*lease]*Delivery{}
	history.applyEvents(facts, func(f *offsetEvent, l *lease, ackedAfterLeaseEnd bool) {
		e := events[*f]
		if deliveryByLease[l] == nil {
			deliveryByLease[l] = &Delivery{To: e, Lock: max(0, f.lockEnd.Sub(f.acquiredAt)).Std()}
		}
		if f.kind != kindAcquire {
			deliveryByLease[l].addStep(newStep(e, s.Record.Offset, f, l, ackedAfterLeaseEnd), f, l)
		}

		s.Events = append(s.Events, e)
		t := &e.Target // only some events have the name of the topic
		s.Record = Record{
			Group:     t.Group,
			Topic:     cmp.Or(s.Record.Topic, t.Topic),
			TopicID:   t.TopicID,
			Partition: t.Partition,
			Offset:    s.Record.Offset,
		}
	})

	for _, l := range history.leases {
		d := deliveryByLease[l]
		d.Count = int(l.deliveryCount)
		d.State = l.state
		d.Overtaken = l.overtaken

		if l.acquiredAt > 0 {
			d.At = l.acquiredAt.Std().UTC()
		}
		if l.lockEnd > 0 {
			d.Until = l.lockEnd.Std().UTC()
		}

		s.Deliveries = append(s.Deliveries, d)
		s.Last = d
	}

	if l, _ := history.stateDecidingLease(); l != nil {
		s.Last = deliveryByLease[l]
	}

	s.ByClock = history.orderedByClock
	if history.deadLetter != nil {
		s.DeadLetter = events[*history.deadLetter].DeadLetter(s.Record.Offset)
	}
	return history.summarizeAsLatest()
}

// addStep adds the step of a fact that was just applied to the delivery's lease.
func (d *Delivery) addStep(s Step, f *offsetEvent, l *lease) {
	s.Renewed = d.Renewals > 0
	s.IsRepeatedAck = s.Late && l.ackApplied
	d.Steps = append(d.Steps, s)
	if f.kind == kindRenew && f.hasAny(flagNoError) && !s.Late {
		d.Renewals++
	}
	ended := s.Late || l.state != Acquired
	if ended && d.Held == 0 && f.kind != kindDeadLetter {
		d.Held = s.Held
	}
}

func newStep(e *Event, offset int64, f *offsetEvent, l *lease, ackedAfterLeaseEnd bool) Step {
	s := Step{
		Event:      e,
		At:         e.At(),
		DeadLetter: e.DeadLetter(offset),
		Late:       ackedAfterLeaseEnd,
		Expired:    f.hasAny(flagLockExpired),
	}
	s.ClientAckType, s.ForwardedAckType = e.Ack.Types(offset)
	if s.Expired && l.lockEnd > 0 && l.lockEnd < f.at { // the log notices the end only later
		s.At = l.lockEnd.Std().UTC()
	}
	if l.acquiredAt > 0 {
		s.Held = micros.FromTime(s.At).Sub(l.acquiredAt).Std()
	}
	return s
}

// setResultAndGaps sets the final state and the gaps.
func (s *Story) setResultAndGaps(latest *Latest, log *Log, unanswered coverage.Unanswered) {
	group := s.Record.Group
	scope := Scope{
		Group:        group,
		End:          micros.FromTime(log.End),
		HighestCount: log.HighestCounts[group],
		Streams:      map[string]bool{},
		Gaps:         log.Gaps,
	}

	scope.Unanswered = unanswered
	maps.Copy(scope.Streams, log.GroupStreams[group])
	for _, d := range s.Deliveries {
		scope.Streams[d.To.Origin()], scope.HighestCount = true, max(scope.HighestCount, d.Count)
	}

	s.latest = *latest
	s.scope = scope
	s.Result, s.Gaps = latest.Result(&scope), s.findMissingDeliveries()
	if latest.isLapseEventOverdue(&scope) {
		s.Gaps = append(s.Gaps, coverage.Gap{
			What:  "what happened when the lock expired",
			From:  latest.Until.Std().UTC(),
			Proxy: coverage.ProxyOf(latest.Holder().Stream),
		})
	}

	for _, gap := range log.Gaps {
		mayHideState := !s.State.Settled() && latest.asUnsettledRecord().mayHaveChangedInGap(&gap, &scope)
		mayHideState = mayHideState || s.mayMissDeadLetterInGap(&gap)
		if mayHideState || (gap.MayConcernGroup(scope.Group, scope.Streams) && s.mayMissEventsInGap(&gap)) {
			s.Gaps = append(s.Gaps, gap)
		}
	}
	s.Gaps = collapseMiddleGaps(s.Gaps)
}

// SetLimit decides the state again, with the delivery limit that the brokers have reported.
func (s *Story) SetLimit(limit int) {
	s.scope.Limit = limit
	s.Result = s.latest.Result(&s.scope)
}

// MayBeArchived reports whether the record's last delivery may have ended without an event that shows it.
func (s *Story) MayBeArchived() bool {
	return s.Cause == BrokerGone || s.Cause == LeaderChanged || s.Cause == UnansweredFetch
}

// mayMissEventsInGap reports whether a gap may hide events from before the last one of the story.
func (s *Story) mayMissEventsInGap(gap *coverage.Gap) bool {
	first := s.Deliveries[0]
	endedBeforeFirstDelivery := first.Count == 1 && !gap.To.IsZero() && gap.To.Before(first.Began())
	if endedBeforeFirstDelivery || gap.From.After(s.Events[len(s.Events)-1].At()) {
		return false
	}
	for i, d := range s.Deliveries { // another proxy can only have had a delivery that the story lacks
		hiddenBefore, _ := slices.BinarySearch(s.Hidden, d.Count)
		if d.Count != i+1+hiddenBefore || gap.MayConcernStream(d.To.Origin()) {
			return true
		}
	}
	return false
}
