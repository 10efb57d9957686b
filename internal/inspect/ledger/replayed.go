package ledger

import (
	"slices"

	"github.com/ackproxy/ackproxy/internal/inspect/replays"
	"github.com/ackproxy/ackproxy/internal/util/ranges"
)

// This file applies the history of redrives. Only a replay to the source topic, or to its retry topic, is known to
// reach the group.

func (l *ledgerState) replayHistory() *replays.History {
	if l.Options.Replays == nil {
		return nil
	}
	return l.Options.Replays()
}

// KnowsReplays reports whether the history of redrives could be read.
func (v *View) KnowsReplays() bool { return v.replayHistory() != nil }

// replayTargets returns the topics to which the offset first was replayed, and up to which offset that is the same.
func (l *ledgerState) replayTargets(p *Partition, first, last int64) (targets []string, sameUpTo int64) {
	return l.replayHistory().Targets(p.replayKey(), first, last, TimeOf(p.Topic.firstAt))
}

// lookUpReplayedRange reports whether the offset first was replayed to its own topic, and up to which offset that is
// the same.
func (v *View) lookUpReplayedRange(p *Partition, first, last int64) ranges.Run[bool] {
	if v.ignoresReplays {
		return ranges.Run[bool]{First: first, Last: last}
	}
	targets, last := v.replayTargets(p, first, last)
	return ranges.Run[bool]{First: first, Last: last, Value: p.Topic.receivesReplayTo(targets)}
}

// receivesReplayTo reports whether the group gets a record of the topic back from one of some topics.
func (t *Topic) receivesReplayTo(targets []string) bool {
	if len(targets) == 0 || slices.Contains(targets, t.Name) {
		return len(targets) > 0
	}
	for _, other := range t.Group.Topics {
		if other.SourceTopic != "" && other.SourceTopic == t.Name && slices.Contains(targets, other.Name) {
			return true
		}
	}
	return false
}

// countReplayed counts the offsets of a range that were replayed to their own topic, and the others at which a redrive
// has found no record.
func (v *View) countReplayed(p *Partition, first, last int64) (count, noRecord int64) {
	for first <= last {
		replayed := v.lookUpReplayedRange(p, first, last)
		if replayed.Value {
			count += replayed.Size()
		} else {
			noRecord += v.replayHistory().CountNoRecord(p.replayKey(), first, replayed.Last)
		}
		first = replayed.Last + 1
	}
	return count, noRecord
}

func (p *Partition) replayKey() replays.Partition {
	return replays.Partition{Topic: p.Topic.Name, TopicID: p.Topic.ID, Index: p.Index}
}

// markReplayed changes the classifications of lost records that were replayed to OutcomeReplayed.
func (v *View) markReplayed(classifications []rangeOutcome) (marked []rangeOutcome) {
	for _, rest := range classifications {
		if rest.kind != OutcomeLost {
			marked = append(marked, rest)
			continue
		}

		for rest.first <= rest.last {
			replayed := v.lookUpReplayedRange(rest.partition, rest.first, rest.last)
			item := rest.withOffsets(replayed.First, replayed.Last)
			if replayed.Value {
				item.kind = OutcomeReplayed
			}
			marked = append(marked, item)
			rest.first = replayed.Last + 1
		}
	}

	return marked
}

// UpstreamOf returns the address of a broker from which the proxies have fetched a topic, or "".
func (v *View) UpstreamOf(t *Topic) string {
	for _, s := range v.Series[t] {
		for _, route := range s.Member.Routes {
			if route.upstream != "" {
				return route.upstream
			}
		}
	}
	return ""
}

// HandledLosses counts the lost records of a topic that an operator has discarded, or has replayed only to another
// topic.
func (v *View) HandledLosses(t *Topic) (discarded, replayedElsewhere int64) {
	for _, lost := range v.classifications {
		p := lost.partition
		if lost.kind != OutcomeLost || p.Topic != t {
			continue
		}

		for first := lost.first; first <= lost.last; {
			targets, last := v.replayTargets(p, first, lost.last)
			isDiscarded, last := v.replayHistory().
				IsDiscarded(t.Group.Name, p.replayKey(), first, last, TimeOf(t.firstAt))
			switch {
			case t.receivesReplayTo(targets):
			case len(targets) > 0:
				replayedElsewhere += last - first + 1
			case isDiscarded:
				discarded += last - first + 1
			}
			first = last + 1
		}
	}

	return discarded, replayedElsewhere
}
