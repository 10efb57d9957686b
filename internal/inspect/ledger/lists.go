package ledger

import (
	"cmp"
	"slices"
	"strings"
)

// This file writes the lists of "report --records".

// certainCauses say that a record was not accepted, and that the broker does not deliver it again.
var certainCauses = []Cause{CauseRejected, CauseDeliveryLimit, CauseDeadLetterLost, CauseNoPayload, CauseSkipped}

// Records returns the records with an outcome, each once, in the order of their groups, topics, partitions and offsets.
// Replayed records stay in the list. The list is complete only with Options.KeepRecords.
func (l *Ledger) Records(kind Outcome, o ExternalFacts) (listed []Range) {
	o.ignoresReplays = true
	failed, _ := l.Isolate(o, func(FailedGroups) { listed = l.View(o).listRecords(kind) })
	for group := range failed { // the report beside the list must say that it lacks them
		l.failedAt[group] = 0
	}
	return listed
}

func (v *View) listRecords(kind Outcome) []Range {
	list := rangeList{view: v, kind: kind, ranges: []Range{}}
	list.addClassifiedRanges()

	for _, t := range list.view.Topics() {
		if kind == OutcomeLost {
			list.addSkippedInPause(t)
		}
		for _, account := range list.view.Accounts[t] {
			list.addUnloggedRanges(account)
			if kind == OutcomeUnknown {
				list.addRangesWithUnknownOutcome(account)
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
	kind   Outcome
	ranges []Range
}

func (l *rangeList) addClassifiedRanges() {
	all := l.view.classifications
	if l.kind == OutcomeSpooled {
		all = classifyStillSpooled(all)
	}
	all = slices.DeleteFunc(all, func(item rangeOutcome) bool { return item.kind != l.kind })
	slices.SortFunc(all, func(a, b rangeOutcome) int {
		return cmp.Or(comparePartitions(a.partition, b.partition), cmp.Compare(a.first, b.first))
	})
	for _, item := range all {
		l.add(item)
	}
}

func (l *rangeList) addSkippedInPause(t *Topic) {
	for _, skipped := range l.view.PauseRiskOf(t).skippedRanges {
		l.add(rangeOutcome{deliveryEnd: skipped, cause: CauseSkippedInPause})
	}
}

func (l *rangeList) addUnloggedRanges(account *Account) {
	for _, h := range account.Holes {
		offsets := deliveryEnd{partition: account.Partition, first: h.First, last: h.Last, at: h.At}
		switch {
		case l.kind == OutcomeUnseen && HoleCauses[h.Kind] != "":
			l.add(rangeOutcome{deliveryEnd: offsets, cause: HoleCauses[h.Kind]})
		case l.kind == OutcomeUnknown && h.Kind >= HoleOtherProxy:
			l.add(rangeOutcome{deliveryEnd: offsets, cause: CauseNotLogged})
		}
	}
}

func (l *rangeList) addRangesWithUnknownOutcome(account *Account) {
	for unknown := range account.unknown.All() {
		for latest := range account.unsettled.Within(unknown.First, unknown.Last) {
			l.add(rangeOutcome{cause: CauseEndNotLogged, deliveryEnd: deliveryEnd{
				partition:     account.Partition,
				first:         latest.First,
				last:          latest.Last,
				member:        latest.Value.member,
				deliveryCount: latest.Value.deliveryCount,
				at:            cmp.Or(latest.Value.endedAt, account.LastDelivery),
			}})
		}
	}
}

// add appends the records of a classification, divided by their dead letters and replays. Its member may be nil.
func (l *rangeList) add(item rangeOutcome) {
	t := item.partition.Topic
	r := Range{
		Kind:         l.kind,
		Group:        t.Group.Name,
		Topic:        t.Title(),
		TopicID:      t.ID,
		Partition:    item.partition.Index,
		Cause:        item.cause,
		Delivery:     int(item.deliveryCount),
		Time:         TimeOf(item.at),
		AssumedLimit: item.assumedLimit,
		Uncertain:    item.assumedLimit > 0 || !slices.Contains(certainCauses, item.cause),
	}

	if m := item.member; m != nil {
		r.Proxy = m.Client.Proxy
		r.ClientID = m.Client.ID
		r.MemberID = m.ID
		if m.Principal != "" {
			r.Principal = &m.Principal
		}
	}

	for r.First = item.first; r.First <= item.last; r.First = r.Last + 1 {
		end := item.partition.endings.At(r.First, item.last)
		targets, last := l.view.replayTargets(item.partition, r.First, end.Last)
		r.Last = last
		r.DeadLetter = end.Value.deadLetter.exists()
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
