package audit

import (
	"bytes"
	"slices"
	"time"

	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// eventType is a type of event that this package writes.
type eventType uint8

const (
	shareAck eventType = iota
	shareSummary
	shareSession
	shareUndecodable
	adminRequest
	auditControl
	shareAcquire
	leaseLapsed
	presumedArchived
	policyAction
	deadLetter
	eventTypes
)

var eventNames = [eventTypes]string{event.TypeAck, event.TypeSummary, event.TypeSession, event.TypeUndecodable, event.TypeAdminRequest, event.TypeControl,
	event.TypeAcquire, event.TypeLeaseLapsed, event.TypePresumedArchived, event.TypePolicyAction, event.TypeDeadLetter}

// maxGroups limits the groups that a gap event names.
const maxGroups = 16

// loss counts events that were not written. It also has their time range, and the first groups that were affected.
type loss struct {
	counts     [eventTypes]uint64
	from, to   time.Time
	groups     [][]byte
	moreGroups bool
	firstSeq   uint64 // numbers of the lost lines; 0 if the events were lost before they had a number
	lastSeq    uint64
}

func (l *loss) count(typ eventType, n uint64, at time.Time) {
	l.counts[typ] += n
	if l.from.IsZero() || at.Before(l.from) {
		l.from = at
	}
	if at.After(l.to) {
		l.to = at
	}
}

// group notes a group that has lost events. It copies the name, because outcomes are reused earlier. A name that is too
// long for a line is cut.
func (l *loss) group(g []byte) {
	if len(g) > maxText {
		g, l.moreGroups = g[:maxText], true
	}
	if g == nil || slices.ContainsFunc(l.groups, func(have []byte) bool { return bytes.Equal(have, g) }) {
		return
	}
	if len(l.groups) == maxGroups {
		l.moreGroups = true
		return
	}
	n := len(l.groups)
	if n == cap(l.groups) {
		l.groups = append(l.groups, nil)
	}
	l.groups = l.groups[:n+1]
	l.groups[n] = append(l.groups[n][:0], g...)
}

// events returns the total number of lost events.
func (l *loss) events() (n uint64) {
	for _, c := range l.counts {
		n += c
	}
	return n
}

// merge adds the losses of m, which happened after those in l.
func (l *loss) merge(m *loss) {
	for typ, n := range m.counts {
		if n > 0 {
			l.count(eventType(typ), n, m.from)
			l.count(eventType(typ), 0, m.to)
		}
	}
	for _, g := range m.groups {
		l.group(g)
	}
	l.moreGroups = l.moreGroups || m.moreGroups
	if l.firstSeq == 0 {
		l.firstSeq = m.firstSeq
	}
	l.lastSeq = max(l.lastSeq, m.lastSeq)
}

// reset empties l, but keeps its memory.
func (l *loss) reset() {
	*l = loss{groups: l.groups[:0]}
}
