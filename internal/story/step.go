package story

import (
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// Step is an event during a delivery: an acknowledgement, possibly too late, or the end of the lease.
type Step struct {
	Event  *Event
	At     time.Time
	Held   time.Duration // time since the delivery; 0 if unknown
	Asked  string        // type of the acknowledgement; empty if the lease ended without one
	Sent   string        // type that the broker received; empty if it received none. A policy can change it.
	Letter bool          // whether there is a dead letter, from this acknowledgement or an earlier one in the delivery
	Late   bool          // whether the member no longer held the record
}

// Acknowledged returns the acknowledgement of an offset in a share.ack event, if there is one.
func Acknowledged(e *Event, offset int64) (Step, bool) {
	asked, ok := typeOf(e.Ack.Asked, offset)
	if !ok {
		return Step{}, false
	}
	s := Step{Event: e, Asked: asked, Sent: asked}
	if !e.Ack.Forwarded.Same {
		s.Sent, _ = typeOf(e.Ack.Forwarded.Ranges, offset)
	}
	s.Letter = slices.ContainsFunc(e.Policy, func(a event.Action) bool { return lettered(&a, s.Sent) })
	return s, true
}

func typeOf(ranges []event.Range, offset int64) (string, bool) {
	for _, r := range ranges {
		if !r.Superseded && r.Type != "" && int64(r.First) <= offset && offset <= int64(r.Last) {
			return r.Type, true
		}
	}
	return "", false
}

var (
	written   = regexp.MustCompile(`\d+ (produced|spooled)`)
	unwritten = regexp.MustCompile(`\d+ (skipped|forwarded|partitions without dead letters)`)
)

// lettered reports whether a policy has written dead letters for all acknowledgements of a type in the request that need
// one: for Rejects, or for Releases of a record's last delivery.
func lettered(a *event.Action, sent string) bool {
	needed := sent == "reject" || sent == "release" && strings.Contains(a.Reason, "for a release at the delivery limit")
	return needed && a.Action == "pass" && strings.HasPrefix(a.Reason, "dead letters: ") && written.MatchString(a.Reason) && !unwritten.MatchString(a.Reason)
}

// say adds an acknowledgement. The state does not change if the broker refused it or did not receive it. It also does
// not change if the record was already settled or passed on to another member, because the broker may report no error
// for that either.
func (d *Delivery) say(s Step, held event.Delivery, passedOn bool) {
	s.Held = millis(held.HeldMs)
	if s.Held == 0 && !d.At.IsZero() {
		s.Held = s.Event.At().Sub(d.At)
	}
	s.At = s.Event.At()
	d.lettered = d.lettered || s.Letter
	s.Letter = d.lettered // a repeated Reject gets no second one
	s.Late = passedOn || d.State != "" && d.State != Acquired && d.State != Unknown || !d.until.IsZero() && s.At.After(d.until)
	d.Steps = append(d.Steps, s)
	if until := s.Renewed(); !until.IsZero() && !d.State.Settled() {
		d.until = until
	}
	switch {
	case !passedOn:
		d.State = d.State.Said(s)
	case d.State == Acquired:
		d.State = Lapsed
	}
}

// Said returns the state after an acknowledgement, for a record in state s.
func (s State) Said(step Step) State {
	switch v := step.Event.Verdict; {
	case s.Settled() || step.Sent == "":
	case v.State == "unknown", v.State == "refused" && v.MayBeApplied():
		return Unknown
	case v.State == "accepted":
		return after(step)
	}
	return s
}

// Renewed returns when the lock expires after a renewal, or zero if the step renewed nothing.
func (s *Step) Renewed() time.Time {
	if e := s.Event; s.Sent == "renew" && e.Verdict.State == "accepted" && e.Time.Reply != nil {
		return e.Time.Reply.Add(time.Duration(e.Ack.LockTimeoutMs) * time.Millisecond)
	}
	return time.Time{}
}

// after returns the state after an accepted acknowledgement.
func after(s Step) State {
	switch s.Sent {
	case "accept":
		return Accepted
	case "release":
		return Released
	case "reject":
		if s.Letter {
			return DeadLettered
		}
		return Rejected
	case "renew":
		return Acquired
	case "gap": // the client says that there is no record at this offset
		return Archived
	}
	return Unknown
}

// lapse adds the end of a lease. If an acknowledgement had no answer, the broker may have applied it before.
func (d *Delivery) lapse(e *Event, held event.Delivery) {
	s := Step{Event: e, At: e.At(), Held: millis(held.HeldMs)}
	if e.Lease.Reason == "lock_timeout" && !d.until.IsZero() && d.until.Before(s.At) { // the log notices the end only later
		s.At, s.Held = d.until, d.until.Sub(d.At)
	}
	d.Steps = append(d.Steps, s)
	d.State = d.State.Ended(e)
}

// Ended returns the state after the end of a lease, for a record in state s.
func (s State) Ended(e *Event) State {
	switch {
	case s.Final():
	case e.Type == "share.presumed_archived" && e.Lease.Reason == "broker_closed": // a restarted broker does not know the delivery count
		return Unknown
	case e.Type == "share.presumed_archived":
		return Archived
	case s == Acquired || s == Unknown && e.Lease.Reason == "redelivered":
		return Lapsed
	}
	return s
}
