package ledger

import (
	"cmp"
	"slices"
	"strings"
)

// This file writes the lists of "report --records".

// certainCauses say that a record was not accepted, and that the broker does not deliver it again.
var certainCauses = []Cause{CauseRejected, CauseDeliveryLimit, CauseLetterLost, CauseNoPayload, CauseSkipped}

// Records returns the records with an outcome, each once, in the order of their groups, topics, partitions and offsets. Replayed records stay in the list. The list is complete only with Options.KeepRecords.
func (a *Ledger) Records(kind Fate, o Outside) []Range {
	o.ignoresReplays = true
	list := rangeList{view: a.View(o), kind: kind, ranges: []Range{}}
	list.addVerdicts()
	for _, t := range list.view.Topics() {
		if kind == FateLost {
			list.addSkippedInPause(t)
		}
		for _, c := range list.view.Accounts[t] {
			list.addHoles(c)
			if kind == FateUnknown {
				list.addUnknownEnds(c)
			}
		}
	}

	slices.SortStableFunc(list.ranges, func(a, b Range) int {
		return cmp.Or(cmp.Compare(a.Group, b.Group), cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.TopicID, b.TopicID),
			cmp.Compare(a.Partition, b.Partition), cmp.Compare(a.First, b.First))
	})
	return list.ranges
}

// rangeList collects the ranges of one outcome.
type rangeList struct {
	view   *View
	kind   Fate
	ranges []Range
}

func (l *rangeList) addVerdicts() {
	all := l.view.verdictList
	if l.kind == FateSpooled {
		all = stillSpooled(all)
	}
	all = slices.DeleteFunc(all, func(v verdict) bool { return v.kind != l.kind })
	slices.SortFunc(all, func(a, b verdict) int {
		return cmp.Or(comparePartitions(a.partition, b.partition), cmp.Compare(a.first, b.first))
	})
	for _, v := range all {
		l.add(v)
	}
}

func (l *rangeList) addSkippedInPause(t *Topic) {
	for _, skipped := range l.view.PauseRiskOf(t).skippedRanges {
		l.add(verdict{outcome: skipped, cause: CauseSkippedInPause})
	}
}

func (l *rangeList) addHoles(c *Account) {
	for _, h := range c.Holes {
		offsets := outcome{partition: c.Partition, first: h.First, last: h.Last, at: h.At}
		switch {
		case l.kind == FateUnseen && HoleCauses[h.Kind] != "":
			l.add(verdict{outcome: offsets, cause: HoleCauses[h.Kind]})
		case l.kind == FateUnknown && h.Kind >= HoleOtherProxy:
			l.add(verdict{outcome: offsets, cause: CauseNotLogged})
		}
	}
}

func (l *rangeList) addUnknownEnds(c *Account) {
	for unknown := range c.unknown.All() {
		for latest := range c.pending.Within(unknown.First, unknown.Last) {
			l.add(verdict{cause: CauseEndNotLogged, outcome: outcome{
				partition: c.Partition, first: latest.First, last: latest.Last,
				member: latest.Value.member, count: latest.Value.count, at: cmp.Or(latest.Value.at, c.LastDelivery),
			}})
		}
	}
}

// add appends the records of a classification, divided by their dead letters and replays. Its member may be nil.
func (l *rangeList) add(v verdict) {
	t := v.partition.Topic
	r := Range{
		Kind: l.kind, Group: t.Group.Name, Topic: t.Title(), TopicID: t.ID, Partition: v.partition.Index,
		Cause: v.cause, Delivery: int(v.count), Time: TimeOf(v.at),
		AssumedLimit: v.assumed, Uncertain: v.assumed > 0 || !slices.Contains(certainCauses, v.cause),
	}
	if m := v.member; m != nil {
		r.Proxy = m.Client.Proxy
		r.ClientID = m.Client.ID
		r.MemberID = m.ID
		if m.Principal != "" {
			r.Principal = &m.Principal
		}
	}

	for r.First = v.first; r.First <= v.last; r.First = r.Last + 1 {
		end := v.partition.ends.At(r.First, v.last)
		targets, last := l.view.replayTargets(v.partition, r.First, end.Last)
		r.Last = last
		r.DeadLetter = end.Value.letter.kept()
		r.ReplayedTo = strings.Join(targets, ",")
		l.appendOrExtend(r)
	}
}

func (l *rangeList) appendOrExtend(r Range) {
	if n := len(l.ranges); n > 0 {
		previous := &l.ranges[n-1]
		adjacent := r
		adjacent.First = previous.First
		adjacent.Last = r.First - 1
		if adjacent == *previous {
			previous.Last = r.Last
			return
		}
	}
	l.ranges = append(l.ranges, r)
}
