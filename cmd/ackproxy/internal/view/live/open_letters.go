package live

import (
	"slices"
	"time"

	"github.com/ackproxy/ackproxy/internal/inspect/roster"
)

// OpenDeadLetters counts the failed records that still need attention. Its map is never changed.
type OpenDeadLetters struct {
	ByGroup    map[string]GroupDeadLetters
	IsComplete bool // otherwise there may be more
}

// GroupDeadLetters is the part of OpenDeadLetters for one group.
type GroupDeadLetters struct {
	Open        int64
	Unconfirmed int64     // not among Open: their records may have been delivered again
	Oldest      time.Time // of Open

	AwaitingGroup int64     // the part of Open that is overdue, because the group is stopped, paused or behind
	Scheduled     int64     // not among Open: they wait for a round
	NextDue       time.Time // of Scheduled
}

type openLettersView struct {
	Records     int64 `json:"records"`
	Unconfirmed int64 `json:"unconfirmed,omitempty"`
	OldestMs    int64 `json:"oldest_ms,omitempty"` // its age
	IsComplete  bool  `json:"complete"`            // otherwise there may be more

	AwaitingGroup int64 `json:"awaiting_group,omitempty"`
	Scheduled     int64 `json:"scheduled,omitempty"`
	NextDueMs     int64 `json:"next_due_ms,omitempty"` // the time until then; 0: it is due

	// IsNeverCounted says that there may be dead letters, and that this page does not count them.
	IsNeverCounted bool `json:"never_counted,omitempty"`
}

// openLetters is what a page knows about the open dead letters of all groups.
type openLetters struct {
	OpenDeadLetters
	isCounted bool // the page counts them
	mayExist  bool
}

func (c *Config) currentOpenLetters(proxies *roster.Roster) openLetters {
	if c.OpenDeadLetters != nil {
		return openLetters{OpenDeadLetters: c.OpenDeadLetters(), isCounted: true, mayExist: true}
	}
	writesThem := func(p roster.Proxy) bool { return p.Status != nil && p.Status.KeepsDeadLetters() }
	return openLetters{mayExist: slices.ContainsFunc(proxies.Proxies, writesThem)}
}

// viewOf returns nil if the page knows of no proxy that writes dead letters, and does not count them.
func (o *openLetters) viewOf(group string, now time.Time) *openLettersView {
	if !o.mayExist {
		return nil
	}

	own := o.ByGroup[group]
	v := &openLettersView{
		Records:        own.Open,
		Unconfirmed:    own.Unconfirmed,
		AwaitingGroup:  own.AwaitingGroup,
		Scheduled:      own.Scheduled,
		IsComplete:     o.IsComplete,
		IsNeverCounted: !o.isCounted,
	}
	if own.Open > 0 {
		v.OldestMs = now.Sub(own.Oldest).Milliseconds()
	}
	if own.Scheduled > 0 {
		v.NextDueMs = max(own.NextDue.Sub(now), 0).Milliseconds()
	}
	return v
}

// groupsWithDeadLetters returns the groups whose dead letters are not all closed.
func (o *openLetters) groupsWithDeadLetters() (groups []string) {
	for group, own := range o.ByGroup {
		if group != "" && own.Open+own.Unconfirmed+own.Scheduled > 0 {
			groups = append(groups, group)
		}
	}
	return groups
}

// needsDecision reports whether there is an open or an unconfirmed dead letter. v may be nil.
func (v *openLettersView) needsDecision() bool { return v != nil && v.Records+v.Unconfirmed > 0 }
