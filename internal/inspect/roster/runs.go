package roster

import (
	"cmp"
	"encoding/json"
	"maps"
	"slices"
	"time"

	"github.com/ackproxy/ackproxy/internal/auditformat/auditline"
	"github.com/ackproxy/ackproxy/internal/auditformat/audittopic"
	"github.com/ackproxy/ackproxy/internal/auditformat/proxystatus"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// These bound the memory, because whoever can write the log can invent names.
const (
	maxRuns   = 50_000
	maxGroups = 64 // of a run
)

// run is what is known about one process of a proxy.
type run struct {
	id, release string
	first, last time.Time // of its lines
	heartbeat   time.Time // its latest, by the brokers' clock
	groups      []string

	stopped, killed bool

	status    *proxystatus.Status
	statusSeq uint64
	statedAt  time.Time
}

// seen returns the last sign of life. A line does not count beside a heartbeat, because a later run may have sent it.
func (r *run) seen() time.Time {
	if r.heartbeat.IsZero() {
		return r.last
	}
	return r.heartbeat
}

func (r *run) began() time.Time {
	if r.status != nil {
		return r.status.Started
	}
	return r.first
}

func (r *run) noteTime(at time.Time) {
	if r.first.IsZero() || at.Before(r.first) {
		r.first = at
	}
	if at.After(r.last) {
		r.last = at
	}
}

func (r *run) noteGroup(group string) {
	if len(r.groups) < maxGroups && !slices.Contains(r.groups, group) {
		r.groups = append(r.groups, group)
	}
}

// Runs collects lines and index entries, in any order and with repeats. The zero value has none.
type Runs struct {
	all      map[string]*run
	overflow bool
}

func (rs *Runs) run(id string) *run {
	if r := rs.all[id]; r != nil {
		return r
	}
	r := &run{id: id}
	if rs.all == nil {
		rs.all = map[string]*run{}
	}
	if len(rs.all) < maxRuns {
		rs.all[id] = r
	} else {
		rs.overflow = true
	}
	return r
}

// statement has the members of a line that say something about its proxy.
type statement struct {
	Proxy   struct{ Version string }
	Control struct {
		Kind     string
		Previous []event.Previous
		Status   *proxystatus.Status
	}
	RecoveredFrom string `json:"recovered_from"`
}

// AddLine takes any line of a log, and keeps none of its memory. It parses few of them.
func (rs *Runs) AddLine(text []byte) {
	line := auditline.Scan(text)
	at, timed := line.Time()
	if !line.Numbered || !timed {
		return
	}
	r := rs.all[string(line.Stream)]
	if r == nil {
		r = rs.run(line.StreamID())
	}
	if auditline.IsRecovered(text) { // it has the time and the facts of a run that was killed
		rs.addRecovered(text)
		return
	}
	r.noteTime(at)
	if string(line.Type) == event.TypeAcquire { // only a delivery shows that the broker has confirmed a group
		target, _ := line.Target()
		r.noteGroup(auditline.Unquote(target.Group))
	}
	kind := string(line.ControlKind())
	if r.release != "" && kind != event.KindStart && kind != event.KindStop && kind != proxystatus.Kind {
		return
	}
	var s statement
	if json.Unmarshal(text, &s) != nil {
		s.Control.Status = nil // a part of a status would pass for all of it
	}
	if s.Proxy.Version != "" {
		r.release = s.Proxy.Version
	}
	switch kind {
	case event.KindStart:
		for _, before := range s.Control.Previous {
			if before.Ended == event.CutOff && before.Stream != "" {
				rs.run(before.Stream).killed = true
			}
		}
	case event.KindStop:
		r.stopped = true
	case proxystatus.Kind:
		if line.Seq > r.statusSeq {
			r.status = s.Control.Status
			r.statusSeq = line.Seq
			r.statedAt = at
			for _, g := range cmp.Or(r.status, &proxystatus.Status{}).Groups {
				r.noteGroup(g.Name)
			}
		}
	}
}

func (rs *Runs) addRecovered(text []byte) {
	var s statement
	if json.Unmarshal(text, &s) == nil && s.RecoveredFrom != "" {
		rs.run(s.RecoveredFrom).killed = true
	}
}

// AddEntry takes any entry of an audit topic's index, with the time at which it was stored.
func (rs *Runs) AddEntry(e audittopic.Entry, stored time.Time) {
	switch e.Kind {
	case audittopic.KindControl, audittopic.KindStatus:
		rs.AddLine(e.Line)
	case audittopic.KindHeartbeat:
		r := rs.run(e.Stream)
		if r.first.IsZero() {
			r.first = stored
		}
		if stored.After(r.heartbeat) {
			r.heartbeat = stored
		}
		for _, group := range e.Groups {
			r.noteGroup(group)
		}
		r.stopped = r.stopped || e.Stopped
		if e.Replaces != "" {
			rs.run(e.Replaces).killed = true
		}
	}
}

// LacksRelease reports whether a proxy sends heartbeats, and no line of it was added.
func (rs *Runs) LacksRelease() bool {
	for _, r := range rs.all {
		if r.release == "" && !r.heartbeat.IsZero() {
			return true
		}
	}
	return false
}

// Forget drops the runs without a sign of life since a time.
func (rs *Runs) Forget(before time.Time) {
	maps.DeleteFunc(rs.all, func(_ string, r *run) bool { return r.seen().Before(before) })
}

// Newest returns the latest sign of life of any run.
func (rs *Runs) Newest() (newest time.Time) {
	for _, r := range rs.all {
		if r.seen().After(newest) {
			newest = r.seen()
		}
	}
	return newest
}
