// Package story tells what happened to one record in a share group, from the events of an audit log. It never guesses:
// it names the gaps in the log, and the state is Unknown if it depends on a gap.
package story

import (
	"cmp"
	"slices"
	"time"

	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// State is the state of a record in a group.
type State string

// States. There is none for records that were never delivered, because no log has them.
const (
	Acquired     State = "acquired"      // a member holds it
	Accepted     State = "accepted"      // the broker accepted the Accept
	Released     State = "released"      // will be delivered again
	Lapsed       State = "lapsed"        // not acknowledged in time; will be delivered again
	Rejected     State = "rejected"      // without a dead letter in the log
	DeadLettered State = "dead_lettered" // rejected or given up by the broker, with a dead letter
	Archived     State = "archived"      // given up by the broker
	Unknown      State = "unknown"
)

// Settled reports whether the group will never receive the record again.
func (s State) Settled() bool {
	return s == Accepted || s == Rejected || s == DeadLettered || s == Archived
}

// Final reports whether the broker has accepted an acknowledgement that settles the record.
func (s State) Final() bool { return s.Settled() && s != Archived }

// Kept returns the state to show. If the broker has given up a record, it matters whether there is a dead letter.
func (s State) Kept(lettered bool) State {
	if s == Archived && lettered {
		return DeadLettered
	}
	return s
}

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
	Record     Record
	State      State
	Deliveries []*Delivery
	Lacks      []Lack   // gaps in the log that may concern the record
	Events     []*Event // the events of the story
}

// Delivery is one delivery of the record to a member.
type Delivery struct {
	Count int           // from 1; 0 if unknown
	At    time.Time     // zero if unknown
	Lock  time.Duration // lock duration; 0 if unknown
	To    *Event        // event with the member
	Steps []Step        // what happened during the delivery
	State State         // state after the delivery; empty if no event in the log changed it
	until time.Time     // end of the lock

	lettered bool // whether an acknowledgement so far has made a dead letter
}

// Tell returns the stories of the record at an offset: one for each group that received it, and one for each topic if a
// topic was created again. events has the events of the partition and of the log itself, in any order.
func Tell(offset int64, events []*Event, log Log) []*Story {
	slices.SortStableFunc(events, func(a, b *Event) int {
		return cmp.Or(a.At().Compare(b.At()), cmp.Compare(a.Stream.ID, b.Stream.ID), cmp.Compare(a.Stream.Seq, b.Stream.Seq))
	})
	events = slices.CompactFunc(events, func(a, b *Event) bool { // the same log may be given twice
		return a.Stream.Seq == b.Stream.Seq && a.Stream.Seq > 0 && a.Stream.ID == b.Stream.ID
	})
	var stories []*Story
	var control []*Event
	type subject struct{ group, topicID string }
	found := map[subject]*Story{} // clients can invent any number of groups
	for _, e := range events {
		if e.Type == "audit.control" {
			control = append(control, e)
			continue
		}
		of := Record{Group: e.Target.Group, Topic: e.Target.Topic, TopicID: e.Target.TopicID, Partition: e.Target.Partition, Offset: offset}
		s := found[subject{of.Group, of.TopicID}]
		if s == nil {
			s = &Story{Record: of}
			found[subject{of.Group, of.TopicID}], stories = s, append(stories, s)
		}
		s.Record.Topic = cmp.Or(s.Record.Topic, of.Topic) // only some events have the name
		if s.add(e) {
			s.Events = append(s.Events, e)
		}
	}
	stories = slices.DeleteFunc(stories, func(s *Story) bool { return len(s.Events) == 0 })
	for _, s := range stories {
		s.end(log, control)
	}
	return stories
}

// add adds an event, unless it concerns other offsets.
func (s *Story) add(e *Event) bool {
	switch e.Type {
	case "share.acquire":
		held, ok := Find(e.Lease.Ranges, s.Record.Offset)
		if ok {
			lock := float64(e.Lease.LockTimeoutMs)
			held.Acquired, held.LockMs = e.At(), &lock
			s.deliver(e, held).State = Acquired
		}
		return ok
	case "share.lease_lapsed", "share.presumed_archived":
		held, ok := Find(e.Lease.Ranges, s.Record.Offset)
		if ok {
			s.delivery(e, held).lapse(e, held)
		}
		return ok
	case "share.ack":
		step, ok := Acknowledged(e, s.Record.Offset)
		held, seen := Find(e.Ack.Delivery, s.Record.Offset)
		if !ok || !seen && claimed(e) && s.latest(e, held) == nil {
			return false
		}
		d := s.delivery(e, held)
		d.say(step, held, s.passedOn(d, e.At()))
		return true
	}
	return false
}

// passedOn reports whether there was a later delivery of the record before a time.
func (s *Story) passedOn(d *Delivery, at time.Time) bool {
	return slices.ContainsFunc(s.Deliveries, func(next *Delivery) bool {
		return d.Count > 0 && next.Count > d.Count && next.At.After(d.At) && next.At.Before(at)
	})
}

// deliver adds a delivery.
func (s *Story) deliver(e *Event, held event.Delivery) *Delivery {
	d := &Delivery{Count: held.Count, At: held.Acquired, To: e}
	if held.LockMs != nil {
		d.Lock = millis(*held.LockMs)
	}
	if d.Lock > 0 && !d.At.IsZero() {
		d.until = d.At.Add(d.Lock)
	}
	s.Deliveries = append(s.Deliveries, d)
	return d
}

// claimed reports whether an acknowledgement is an unproven claim: the proxy did not see the member receive the
// records, and the broker did not accept it.
func claimed(e *Event) bool {
	return e.Verdict.State != "accepted" && e.Ack.DeliveryOmitted == 0 && slices.Contains(e.Anomalies, "ack_not_held")
}

// latest returns the latest delivery to the member of an event, or nil. If the delivery count is known, it must match.
func (s *Story) latest(e *Event, held event.Delivery) *Delivery {
	for _, d := range slices.Backward(s.Deliveries) {
		if d.To.Actor.MemberID == e.Actor.MemberID && (held.Count == 0 || d.Count == 0 || d.Count == held.Count) {
			return d
		}
	}
	return nil
}

// delivery returns the delivery that an event refers to. If the log lacks it, it is created from the event.
func (s *Story) delivery(e *Event, held event.Delivery) *Delivery {
	if d := s.latest(e, held); d != nil {
		return d
	}
	d := s.deliver(e, held)
	if held.Count > 0 {
		d.State = Acquired
	}
	return d
}

// end sets the final state and the gaps.
func (s *Story) end(log Log, control []*Event) {
	slices.SortStableFunc(s.Deliveries, func(a, b *Delivery) int { return a.Began().Compare(b.Began()) })
	s.State = s.outcome()
	s.Lacks = s.unseen()
	if last := s.standing(); last != nil && last.State == Acquired && !last.until.IsZero() && log.End.After(last.until.Add(Noticed)) {
		s.State = Unknown
		s.Lacks = append(s.Lacks, Lack{What: "what happened when the lock expired", From: last.until})
	}
	from, to := s.life()
	latest := s.Events[len(s.Events)-1].At()
	for _, l := range append(lost(control, s.Record.Group), log.Lacks...) {
		if (l.To.IsZero() || !l.To.Before(from)) && (to.IsZero() || !l.From.After(to)) {
			s.Lacks = append(s.Lacks, l)
			if !s.State.Settled() && !l.To.Before(latest) { // the missing events may concern the record
				s.State = Unknown
			}
		}
	}
}

// outcome returns the state after the latest delivery. If the broker has settled the record, deliveries shortly after
// that do not count, because they were already on their way. Later ones mean that the group has started again.
func (s *Story) outcome() State {
	state, settled := Unknown, time.Time{}
	for _, d := range s.Deliveries {
		if !settled.IsZero() && d.Began().Before(settled.Add(UnderWay)) {
			continue
		}
		state, settled = cmp.Or(d.State.Kept(d.lettered), state), time.Time{}
		if d.State.Final() {
			settled = d.Steps[len(d.Steps)-1].At
		}
	}
	return state
}

// standing returns the latest delivery that changed the state, or nil. Others come from members that acknowledged the
// record without receiving it.
func (s *Story) standing() *Delivery {
	for _, d := range slices.Backward(s.Deliveries) {
		if d.State != "" {
			return d
		}
	}
	return nil
}

// UnderWay is the longest time that a broker needs for an answer, which happens when it has lost its share coordinator.
const UnderWay = 30 * time.Second

// Noticed is the longest time between the end of a lock and its event in the log, on a busy machine.
const Noticed = 10 * time.Second

// Began returns the time of the delivery, or else of the first event about it.
func (d *Delivery) Began() time.Time {
	if d.At.IsZero() {
		return d.To.At()
	}
	return d.At
}

// life returns the period in which something may have happened to the record. Zero times mean an open end.
func (s *Story) life() (from, to time.Time) {
	if first := s.Deliveries[0]; first.Count == 1 {
		from = first.Began()
	}
	if s.State.Settled() {
		to = s.Events[len(s.Events)-1].At()
	}
	return from, to
}

func millis(ms float64) time.Duration { return time.Duration(ms * float64(time.Millisecond)) }
