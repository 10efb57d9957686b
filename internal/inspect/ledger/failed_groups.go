package ledger

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/ackproxy/ackproxy/internal/util/english"
	"github.com/ackproxy/ackproxy/internal/util/micros"
	"github.com/ackproxy/ackproxy/internal/util/panics"
)

// This file keeps a panic in the analysis of one group from the other groups. Most steps of a view work on all groups
// at once, so the analysis is repeated with fewer groups until it is known which of them fail.

// AllGroups stands for the group of something that may concern any group.
const AllGroups = ""

// FailedGroups has the names of the groups whose analysis has panicked. It may have AllGroups.
type FailedGroups map[string]bool

// Has reports whether the analysis of a group has failed.
func (f FailedGroups) Has(group string) bool { return len(f) > 0 && (f[group] || f[AllGroups]) }

// Guard calls work, and MarkFailed if that panics.
func (l *Ledger) Guard(group string, work func()) {
	if caught := l.Options.Panics.Catch(work); caught != nil {
		l.MarkFailed(group, caught)
	}
}

// MarkFailed logs a panic that may have left an event of a group half applied. Isolate leaves the group out from then
// on, or for the length of the window.
func (l *Ledger) MarkFailed(group string, caught *panics.Error) {
	const maxGroups = 100 // any client can name a group
	if _, isKnown := l.failedAt[group]; !isKnown && len(l.failedAt) >= maxGroups {
		group = AllGroups
	}
	l.failedAt[strings.Clone(group)] = 0 // the name may be in the memory of an event
	l.logPanic(group, caught)
}

func (l *Ledger) logPanic(group string, caught *panics.Error) {
	subject := "the analysis of the audit log"
	if group != AllGroups {
		subject = "the analysis of " + english.Named("group", group)
	}
	l.Options.Panics.Print(subject, caught)
}

// Isolate calls analyze, which makes a View, until it returns without a panic. Views leave out the failed groups,
// which analyze gets and Isolate returns. The last call is the one that counts. If ok is false, that has panicked too.
func (l *Ledger) Isolate(facts ExternalFacts, analyze func(FailedGroups)) (failed FailedGroups, ok bool) {
	defer func() { l.hiddenGroups = nil }()
	attempt := func(hidden FailedGroups) *panics.Error {
		l.hiddenGroups = hidden
		return l.Options.Panics.Catch(func() { analyze(hidden) })
	}

	failed = l.groupsWithFailedEvents(facts)
	caught := attempt(failed)
	if caught == nil {
		return failed, true
	}

	if attempt(FailedGroups{AllGroups: true}) == nil {
		l.addGroupsThatPanic(failed, l.KnownGroups(facts), attempt)
		if caught = attempt(failed); caught == nil {
			return failed, true
		}
	}

	l.logPanic(AllGroups, caught)
	failed = FailedGroups{AllGroups: true}
	return failed, attempt(failed) == nil
}

func (l *Ledger) groupsWithFailedEvents(facts ExternalFacts) FailedGroups {
	now := max(l.end, micros.FromTime(facts.Now))
	failed := FailedGroups{}
	for group, at := range l.failedAt {
		at = cmp.Or(at, now)
		if l.Options.Window > 0 && now.Sub(at) > micros.FromDuration(l.Options.Window) {
			delete(l.failedAt, group)
			continue
		}
		l.failedAt[group] = at
		failed[group] = true
	}
	return failed
}

// addGroupsThatPanic halves the groups until each part passes alone, or is a single group.
func (l *Ledger) addGroupsThatPanic(failed FailedGroups, groups []string, attempt func(FailedGroups) *panics.Error) {
	attemptsLeft := 256 // after that, a part counts as failed
	var search func(part []string)
	search = func(part []string) {
		hidden := maps.Clone(failed)
		for _, group := range groups {
			if _, isInPart := slices.BinarySearch(part, group); !isInPart {
				hidden[group] = true
			}
		}

		attemptsLeft--
		switch caught := attempt(hidden); {
		case caught == nil:
		case len(part) > 1 && attemptsLeft > 0:
			search(part[:len(part)/2])
			search(part[len(part)/2:])
		case len(part) > 0:
			l.logPanic(part[0], caught)
			for _, group := range part {
				failed[group] = true
			}
		}
	}
	search(groups)
}

// KnownGroups returns the sorted names of the groups that the log or the brokers confirm.
func (l *Ledger) KnownGroups(facts ExternalFacts) []string {
	groups := slices.AppendSeq(l.Groups(), maps.Keys(l.GroupsByName))
	if facts.Brokers != nil {
		groups = slices.AppendSeq(groups, maps.Keys(facts.Brokers.Groups))
	}
	slices.Sort(groups)
	return slices.Compact(groups)
}
