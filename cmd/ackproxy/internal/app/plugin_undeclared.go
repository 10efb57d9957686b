package app

import (
	"maps"
	"slices"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/config"
	"github.com/ackproxy/ackproxy/internal/wiring/chainhook"
	"github.com/ackproxy/ackproxy/policy"
)

// Until a plugin has once said what it is, it may be the one that writes dead letters. A Reject then has no place: it
// becomes a Release, and its group is held. on_failure: respond would stop all groups and keep the proxy from being
// ready, even for a plugin that only observes.

const (
	reasonUndeclared = "no dead letter: the plugin has never run, and may write dead letters"
	codeStorageError = 56 // KAFKA_STORAGE_ERROR, which clients may retry
)

var _ chainhook.GroupHolder = (*launchedPlugin)(nil)

// MayWriteDeadLetters implements chainhook.DeadLetterWriter.
func (l *launchedPlugin) MayWriteDeadLetters() bool {
	return l.WritesDeadLetters() || l.guardsRejects()
}

// guardsRejects reports whether nothing says yet what becomes of a Reject that passes the plugin.
func (l *launchedPlugin) guardsRejects() bool {
	return l.awaitsDeclaration && !l.HasRun() && !l.isAnyWriterKnown()
}

// awaitsDeclaration reports whether only a plugin itself can say whether Rejects may pass it. It reads programs.
func (a *App) awaitsDeclaration(p config.Policy, known savedPluginRoles) bool {
	isConfigured := p.OnFailure != "" || p.DryRun
	return !isConfigured && !known.hasDeclared && p.Origin() == "" && !a.config.HasDeadLetters()
}

// HeldGroups implements chainhook.GroupHolder. All holds end with the plugin's declaration.
func (l *launchedPlugin) HeldGroups() map[string]chainhook.Hold {
	if holds := l.holds.Load(); holds != nil && l.guardsRejects() {
		return *holds
	}
	return nil
}

func (l *launchedPlugin) holdGroup(group string) {
	l.holdsMu.Lock()
	defer l.holdsMu.Unlock()

	if _, isHeld := l.HeldGroups()[group]; isHeld {
		return
	}
	holds := map[string]chainhook.Hold{group: {}}
	maps.Copy(holds, l.HeldGroups())
	l.holds.Store(&holds)

	l.log.Error().Str("policy", l.config.Name).Str("group", group).
		Msg("a plugin that has never run may write dead letters, so ackproxy releases the rejected records of a " +
			"group, and pauses the group until the plugin runs (if it writes none, set its on_failure to forward)")
}

// keepRejects returns the verdict that keeps a request's Rejects from the broker. It has no edits if there are none.
func (l *launchedPlugin) keepRejects(r *policy.Request) policy.Verdict {
	verdict := policy.Verdict{Reason: reasonUndeclared, Cause: policy.CauseNoDeadLetter}
	limit := l.limits.Of(string(r.GroupID)).Count
	renewed := renewedPieces(r)

	for i := range r.Partitions {
		p := &r.Partitions[i]
		edits := undoRejects(p, renewed[policy.PartitionID{Topic: p.TopicID, Index: p.Index}])
		highestCount := highestReleasedDeliveryCount(p, edits)
		if highestCount > 0 { // otherwise the group is only a claim
			l.holdGroup(string(r.GroupID))
		}

		if highestCount >= limit { // a Release would archive the record, and clients retry only whole partitions
			edits = []policy.Edit{{
				TopicID:   p.TopicID,
				Partition: p.Index,
				First:     p.Ranges[0].First,
				Last:      p.Ranges[len(p.Ranges)-1].Last,
				Action:    policy.Withhold,
				ErrorCode: codeStorageError,
				Cause:     policy.CauseNoDeadLetter,
			}}
		}
		verdict.Edits = append(verdict.Edits, edits...)
	}
	return verdict
}

// renewedPieces returns what the client renews. A rule may have changed that to a Reject.
func renewedPieces(r *policy.Request) map[policy.PartitionID][]policy.Piece {
	if !r.RenewAck {
		return nil
	}

	renewed := map[policy.PartitionID][]policy.Piece{}
	asked, _ := policy.Asked(r) // the chain calls no policy after an error
	for _, p := range asked {
		renewed[policy.PartitionID{Topic: p.TopicID, Index: p.Index}] = slices.DeleteFunc(p.Pieces,
			func(piece policy.Piece) bool { return piece.Asked != policy.Renew })
	}
	return renewed
}

// undoRejects changes a partition's Rejects to Releases, or back to Renews where the member still works on the records.
// The edits are sorted.
func undoRejects(p *policy.Partition, renewed []policy.Piece) (edits []policy.Edit) {
	for _, acked := range p.Ranges {
		for first := acked.First; acked.Type == policy.Reject; {
			for len(renewed) > 0 && renewed[0].Last < first {
				renewed = renewed[1:]
			}

			edit := policy.Edit{
				TopicID:   p.TopicID,
				Partition: p.Index,
				First:     first,
				Last:      acked.Last,
				Type:      policy.Release,
				Cause:     policy.CauseNoDeadLetter,
			}
			if len(renewed) > 0 && renewed[0].First <= first {
				edit.Type = policy.Renew
				edit.Last = min(edit.Last, renewed[0].Last)
			} else if len(renewed) > 0 {
				edit.Last = min(edit.Last, renewed[0].First-1)
			}

			edits = append(edits, edit)
			if edit.Last == acked.Last {
				break
			}
			first = edit.Last + 1
		}
	}
	return edits
}

// highestReleasedDeliveryCount returns 0 unless a broker has delivered a record that the sorted edits release.
func highestReleasedDeliveryCount(p *policy.Partition, edits []policy.Edit) (highest int) {
	deliveries := p.Acquired
	for _, edit := range edits {
		for len(deliveries) > 0 && deliveries[0].Last < edit.First {
			deliveries = deliveries[1:]
		}
		for _, delivery := range deliveries {
			if edit.Type != policy.Release || delivery.First > edit.Last {
				break
			}
			highest = max(highest, int(delivery.DeliveryCount))
		}
	}
	return highest
}

// doesAnyPluginWriteDeadLetters goes by the declarations of the user's own plugins.
func (a *App) doesAnyPluginWriteDeadLetters() bool {
	return slices.ContainsFunc(a.plugins, func(p plugin) bool {
		l := p.launched
		return l != nil && !l.isOurDLQ && !l.config.DryRun && l.WritesDeadLetters()
	})
}
