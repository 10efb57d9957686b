package leases

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/ackproxy/ackproxy/internal/wiring"
)

// Holds returns the members that hold records, or are overdue.
func (t *Tracker) Holds() []wiring.Holder {
	now := t.now()
	holds := map[name]wiring.Holder{}
	heard := map[name]time.Time{}
	expired := map[name]time.Time{}
	unfinished := map[name]bool{}
	t.visit(func(h *holding) {
		member := h.member.name
		hold := holds[member]
		hold.Group = member.group
		hold.MemberID = member.id
		if h.client != nil {
			hold.ClientID = h.client.ClientID
		}
		heard[member] = later(heard[member], h.member.heard)
		expired[member] = later(expired[member], h.expired)
		for i := range h.spans {
			if s := &h.spans[i]; s.locked(now) {
				hold.Records += s.last - s.first + 1
				hold.Since = sooner(hold.Since, s.acquired)
			} else if !s.void && !s.refused && !now.Before(s.until) {
				unfinished[member] = true
			}
		}
		hold.Overdue = unfinished[member] || expired[member].After(heard[member])
		holds[member] = hold
	})
	for member, clientID := range t.absent.clientIDs() {
		hold := cmp.Or(holds[member], wiring.Holder{Group: member.group, MemberID: member.id, ClientID: clientID})
		hold.Overdue = true
		holds[member] = hold
	}
	return slices.DeleteFunc(slices.Collect(maps.Values(holds)), func(h wiring.Holder) bool { return h.Records == 0 && !h.Overdue })
}

func later(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}
