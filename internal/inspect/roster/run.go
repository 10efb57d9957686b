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
// A run either stops or is killed, and only the next run can detect a kill. The next run writes a start event, sends the journal that it has found, and then names the killed run in its heartbeats.
type Run struct {
	Stream    string
	Heartbeat time.Time
	Heard     time.Time // its latest heartbeat, or other entry that it has written to the index itself
	Replaced  time.Time // the first heartbeat that names it as killed
	Stopped   bool
	Killed    bool // a later run has found one of its logs cut off

	takenOver   bool // a later run has its journal for the audit topic
	release     string
	first, last time.Time
	unheardAt   time.Time // when EvictStale first found it without a LastSeenAt

	groups        []string
	groupsOmitted bool // it has more than maxGroups
	namesGroups   bool // its latest heartbeat has a list of groups

	status    *proxystatus.Status
	statusSeq uint64
	statedAt  time.Time
}

// Ended reports whether the run writes no more, and no events for the audit topic are left behind on its disk.
func (r *Run) Ended() bool { return r.Stopped || r.takenOver }

// AwaitsRecovery reports whether the run was killed, and no heartbeat has promised yet that its journal is in the audit topic.
func (r *Run) AwaitsRecovery() bool { return r.Killed && !r.Stopped && r.Replaced.IsZero() }

// IsUnresponsive reports whether the run has not ended, and its next heartbeat is overdue. A run without index entries has just started, or its heartbeats were not read. Then eventTime, the time of one of its events, counts instead, unless it is zero.
func (r *Run) Silent(now, line time.Time) bool {
	last := cmp.Or(r.Heard, line)
	return !r.Ended() && !last.IsZero() && now.Sub(last) > audittopic.SilentAfter
}

// Hear records the time of an entry of the index that the run has written itself.
func (r *Run) Hear(stored time.Time) {
	if stored.After(r.Heard) {
		r.Heard = stored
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
	statusListsGroups := r.Heartbeat.IsZero() && r.status != nil && r.status.NamesAllGroups()
	listed := r.namesGroups || statusListsGroups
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
func (r *Run) seen() time.Time { return cmp.Or(r.Heard, r.last) }

func (r *Run) began() time.Time {
	if r.status != nil {
		return r.status.Started
	}
	return r.first
}

func (r *Run) noteLine(at time.Time) {
	if r.first.IsZero() || at.Before(r.first) {
		r.first = at
	}
	if at.After(r.last) {
		r.last = at
	}
}

func (r *Run) noteStatus(s *proxystatus.Status, seq uint64, at time.Time) {
	if seq <= r.statusSeq {
		return
	}
	r.status = s
	r.statusSeq = seq
	r.statedAt = at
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

func (r *Run) noteHeartbeat(e audittopic.Entry, stored time.Time) {
	r.Hear(stored)
	r.first = cmp.Or(r.first, stored)
	r.Stopped = r.Stopped || e.Stopped
	for _, group := range e.Groups {
		r.AddGroup(group)
	}
	if !stored.Before(r.Heartbeat) {
		r.Heartbeat = stored
		r.namesGroups = len(e.Groups) > 0
	}
}

func (r *Run) noteReplaced(stored time.Time) {
	r.Killed = true
	r.takenOver = true
	if r.Replaced.IsZero() || stored.Before(r.Replaced) {
		r.Replaced = stored
	}
}
