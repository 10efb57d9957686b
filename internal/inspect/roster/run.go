package roster

import (
	"cmp"
	"slices"
	"time"

	"github.com/ackproxy/ackproxy/internal/auditformat/audittopic"
	"github.com/ackproxy/ackproxy/internal/auditformat/proxystatus"
)

// maxGroups bounds the groups of a run, because whoever can write the log can invent names.
const maxGroups = 64

// Run is what is known about one process of a proxy. Its exported times are the brokers', and zero if not known.
//
// A run either stops or is killed, and only the next run can detect a kill. The next run writes a start event, sends
// the journal that it has found, and then names the killed run in its heartbeats.
type Run struct {
	Stream          string
	LastHeartbeatAt time.Time
	LastSeenAt      time.Time // its latest heartbeat, or other entry that it has written to the index itself
	ReplacedAt      time.Time // the first heartbeat that names it as killed
	Stopped         bool
	Killed          bool // a later run has found one of its logs cut off

	journalTakenOver          bool // a later run has its journal for the audit topic
	release                   string
	firstEventAt, lastEventAt time.Time
	startEventAt              time.Time // zero if its start event was not read
	retainedSince             time.Time // when EvictStale first found it without a LastSeenAt

	groups               []string
	groupsOmitted        bool // it has more than maxGroups
	heartbeatListsGroups bool // its latest heartbeat has a list of groups

	status    *proxystatus.Status
	statusSeq uint64
	statusAt  time.Time
}

// HasEnded reports whether the run writes no more, and no events for the audit topic are left behind on its disk.
func (r *Run) HasEnded() bool { return r.Stopped || r.journalTakenOver }

// AwaitsRecovery reports whether the run was killed, and no heartbeat has promised yet that its journal is in the audit
// topic.
func (r *Run) AwaitsRecovery() bool { return r.Killed && !r.Stopped && r.ReplacedAt.IsZero() }

// IsUnresponsive reports whether the run has not ended, and its next heartbeat is overdue. A run without index entries
// has just started, or its heartbeats were not read. Then eventTime, the time of one of its events, counts instead,
// unless it is zero.
func (r *Run) IsUnresponsive(now, eventTime time.Time) bool {
	last := cmp.Or(r.LastSeenAt, eventTime)
	return !r.HasEnded() && !last.IsZero() && now.Sub(last) > audittopic.SilentAfter
}

// MarkSeen records the time of an entry of the index that the run has written itself.
func (r *Run) MarkSeen(storedAt time.Time) {
	if storedAt.After(r.LastSeenAt) {
		r.LastSeenAt = storedAt
	}
}

// AddGroup records a group that a broker has confirmed to the run. Heartbeats name only those that have had deliveries.
func (r *Run) AddGroup(group string) {
	switch {
	case slices.Contains(r.groups, group):
	case len(r.groups) < maxGroups:
		r.groups = append(r.groups, group)
	default:
		r.groupsOmitted = true
	}
}

// KnownGroups returns the sorted groups that the run is known to serve.
func (r *Run) KnownGroups() []string { return slices.Sorted(slices.Values(r.groups)) }

// Groups is KnownGroups, or nil if the run may serve any other, too.
func (r *Run) Groups() []string {
	statusListsGroups := r.LastHeartbeatAt.IsZero() && r.status != nil && r.status.NamesAllGroups()
	listed := r.heartbeatListsGroups || statusListsGroups
	if !listed || r.groupsOmitted {
		return nil
	}
	return r.KnownGroups()
}

// MayServe reports whether the run may serve a group that matches.
func (r *Run) MayServe(matches func(group string) bool) bool {
	groups := r.Groups()
	return groups == nil || slices.ContainsFunc(groups, matches)
}

// lastSignOfLife prefers the time of a heartbeat to the time of an event, because a later run may have sent the event.
func (r *Run) lastSignOfLife() time.Time { return cmp.Or(r.LastSeenAt, r.lastEventAt) }

func (r *Run) startTime() time.Time {
	if r.status != nil {
		return r.status.Started
	}
	return r.firstEventAt
}

func (r *Run) recordEventTime(at time.Time) {
	if r.firstEventAt.IsZero() || at.Before(r.firstEventAt) {
		r.firstEventAt = at
	}
	if at.After(r.lastEventAt) {
		r.lastEventAt = at
	}
}

func (r *Run) recordStatus(s *proxystatus.Status, seq uint64, at time.Time) {
	if seq <= r.statusSeq {
		return
	}

	r.status = s
	r.statusSeq = seq
	r.statusAt = at

	if s == nil {
		return
	}

	for _, g := range s.Groups {
		r.AddGroup(g.Name)
	}

	for _, p := range s.Paused { // releases before 0.9.0 state only these
		r.AddGroup(p.Group)
	}
}

func (r *Run) recordHeartbeat(e audittopic.Entry, storedAt time.Time) {
	r.MarkSeen(storedAt)
	r.firstEventAt = cmp.Or(r.firstEventAt, storedAt)
	r.Stopped = r.Stopped || e.Stopped
	for _, group := range e.Groups {
		r.AddGroup(group)
	}
	if !storedAt.Before(r.LastHeartbeatAt) {
		r.LastHeartbeatAt = storedAt
		r.heartbeatListsGroups = len(e.Groups) > 0
	}
}

func (r *Run) markReplaced(storedAt time.Time) {
	r.Killed = true
	r.journalTakenOver = true
	if r.ReplacedAt.IsZero() || storedAt.Before(r.ReplacedAt) {
		r.ReplacedAt = storedAt
	}
}
