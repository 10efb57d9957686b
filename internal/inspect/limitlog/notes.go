package limitlog

import (
	"slices"
	"sort"

	"github.com/ackproxy/ackproxy/internal/util/micros"
)

// maxNoteEntries bounds the history of one rule in one run.
const maxNoteEntries = 256

// noteHistory has what the statuses of one run say about a rule, by time. All pauses of a group share a rule's name.
type noteHistory []noteEntry

type noteEntry struct {
	at micros.Time
	ruleState
}

type ruleState struct {
	isListed bool
	note     string
}

func (h noteHistory) countUntil(at micros.Time) int {
	return sort.Search(len(h), func(i int) bool { return h[i].at > at })
}

// with adds an entry. Of equal entries in a row, it keeps the first and the last.
func (h noteHistory) with(entry noteEntry) noteHistory {
	i := h.countUntil(entry.at)
	if i >= 2 && h[i-1].ruleState == entry.ruleState && h[i-2].ruleState == entry.ruleState {
		h[i-1] = entry
		return h
	}
	h = slices.Insert(h, i, entry)
	return h[max(len(h)-maxNoteEntries, 0):]
}

// entryDuring returns the last entry that lists the rule during a proxy's limit.
func (h noteHistory) entryDuring(p *ProxyLimit) (entry noteEntry, ok bool) {
	// Near the end of the limit, a status can already list its successor. Near its start, the status can be late.
	margin := micros.FromDuration(clockSkew)
	at := p.To.Add(-min(margin, p.To.Sub(p.From)/2))
	if p.State == Active {
		at = p.To.Add(margin)
	}

	switch i := h.countUntil(at); {
	case i > 0 && h[i-1].isListed:
		return h[i-1], true
	case i > 1 && h[i-2].isListed && h[i-1].at > p.From: // the limit has outlasted its rule
		return h[i-2], true
	case i < len(h) && h[i].isListed && h[i].at <= p.To:
		return h[i], true
	}
	return entry, false
}

// noteOfLimit asks only the runs that had the limit, because another team's rule can have the same name.
func (rs *Reports) noteOfLimit(l *Limit) string {
	var latest noteEntry
	for _, p := range l.Parts {
		run := rs.statusByStream[p.stream]
		if run == nil {
			continue
		}
		entry, ok := run.rules[ruleName{policy: l.Policy, rule: l.Rule}].notes.entryDuring(&p)
		if ok && entry.at >= latest.at {
			latest = entry
		}
	}
	return latest.note
}
