package leases

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/ackproxy/ackproxy/internal/util/times"
	"github.com/ackproxy/ackproxy/internal/wiring"
)

// Holders returns the members that hold records, or are overdue.
func (t *Tracker) Holders() []wiring.Holder {
	now := t.now()
	holders := map[memberKey]wiring.Holder{}
	lastAckAt := map[memberKey]time.Time{}
	expired := map[memberKey]time.Time{}
	unfinished := map[memberKey]bool{}
	t.forEachPartition(func(leases *partitionLeases) {
		member := leases.member.memberKey
		holder := holders[member]
		holder.Group = member.group
		holder.MemberID = member.id

		if leases.client != nil {
			holder.ClientID = leases.client.ClientID
		}

		lastAckAt[member] = times.Later(lastAckAt[member], leases.member.lastAckAt)
		expired[member] = times.Later(expired[member], leases.firstExpiredAt)
		for i := range leases.spans {
			if s := &leases.spans[i]; s.isLockedAt(now) {
				holder.Records += s.last - s.first + 1
				holder.Since = times.EarlierNonZero(holder.Since, s.acquiredAt)
			} else if !s.void && !s.refused && !now.Before(s.lockedUntil) {
				unfinished[member] = true
			}
		}

		holder.Overdue = unfinished[member] || expired[member].After(lastAckAt[member])
		holders[member] = holder
	})

	for member, clientID := range t.absent.clientIDs() {
		holder := cmp.Or(holders[member], wiring.Holder{Group: member.group, MemberID: member.id, ClientID: clientID})
		holder.Overdue = true
		holders[member] = holder
	}

	return slices.DeleteFunc(slices.Collect(maps.Values(holders)), func(h wiring.Holder) bool {
		return h.Records == 0 && !h.Overdue
	})
}
