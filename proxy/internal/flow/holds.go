package flow

import (
	"slices"

	"github.com/ackproxy/ackproxy/internal/wiring/chainhook"
)

// A policy holds a group while its dead letters have no place. The proxy then pauses the group, unless that could cost
// more records than it saves: a restart, which is a likely cure, makes a group skip the backlog of the partitions whose
// start offset is not stored.

// PausingHolder returns the name of a policy whose hold pauses a group.
func (c *Controller) PausingHolder(group []byte) (policyName string, isPaused bool) {
	for _, holder := range c.cfg.Holders {
		hold, isHeld := holder.HeldGroups()[string(group)]
		if isHeld && (hold.StartsAtEarliest || !c.hasUnstoredStartOffsets(string(group))) {
			return holder.Name(), true
		}
	}
	return "", false
}

func (c *Controller) hasUnstoredStartOffsets(group string) bool {
	known := c.startOffsets.Summary(group)
	return known != nil && len(known.Unstored) > 0
}

// isHeld reports whether a policy holds a group, whether or not that pauses it.
func (c *Controller) isHeld(group string) bool {
	return slices.ContainsFunc(c.cfg.Holders, func(holder chainhook.GroupHolder) bool {
		_, isHeld := holder.HeldGroups()[group]
		return isHeld
	})
}

func (c *Controller) isAnyGroupHeld() bool {
	return slices.ContainsFunc(c.cfg.Holders, func(holder chainhook.GroupHolder) bool {
		return len(holder.HeldGroups()) > 0
	})
}

// groupsPausedByHolds may name a group twice.
func (c *Controller) groupsPausedByHolds() (groups []string) {
	for _, holder := range c.cfg.Holders {
		for group := range holder.HeldGroups() {
			if _, isPaused := c.PausingHolder([]byte(group)); isPaused {
				groups = append(groups, group)
			}
		}
	}
	return groups
}
