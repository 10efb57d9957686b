package findings

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/ackproxy/ackproxy/internal/inspect/coverage"
	"github.com/ackproxy/ackproxy/internal/inspect/ledger"
	"github.com/ackproxy/ackproxy/internal/util/english"
	"github.com/ackproxy/ackproxy/internal/util/micros"
)

// findIncompleteLogs returns a finding for each proxy whose log lacks something, and one for what the analysis has
// dropped.
func findIncompleteLogs(v *ledger.View) (found []Finding) {
	for proxy, gaps := range v.GapsByProxy {
		f := newLogGapFinding(v, proxy, gaps)
		f.Group = v.Options.Group
		f.groups = v.GroupsAffectedBy(gaps...)
		if len(f.groups) == 1 {
			f.Group = f.groups[0]
		}
		found = append(found, f)
	}
	return append(found, findingsForEvictedData(v)...)
}

// unconfirmedGapNotes returns notes about what the log lacks, if a client without rights can have caused that.
func unconfirmedGapNotes(v *ledger.View) (notes []string) {
	for _, s := range v.Streams {
		if s.UnreadAt > 0 && s.UnreadAt >= v.From {
			notes = append(notes, fmt.Sprintf("%s could not decode a client connection. "+
				"That connection's requests are not in the audit log.",
				english.Named("Proxy", coverage.ProxyOf(s.ID))))
		}
	}

	for _, gap := range v.Gaps {
		if v.Options.Group == "" && !v.IsAffectedBy(&gap) {
			notes = append(notes,
				fmt.Sprintf("%s has dropped audit events, but only of groups that have no delivery in this log.",
					english.Named("Proxy", gap.Proxy)))
		}
	}

	slices.Sort(notes)
	const maxItems = 5
	notes = slices.Compact(notes)
	return notes[:min(len(notes), maxItems)]
}

func newLogGapFinding(v *ledger.View, proxy string, gaps []coverage.Gap) Finding {
	f := Finding{
		Kind:   LogIncomplete,
		Proxy:  proxy,
		Basis:  Seen,
		Advice: "Findings and counts exclude the missing events.",
	}

	slices.SortStableFunc(gaps, func(a, b coverage.Gap) int {
		return cmp.Or(cmp.Or(a.From, a.To).Compare(cmp.Or(b.From, b.To)), strings.Compare(a.What, b.What))
	})
	f.Since = cmp.Or(gaps[0].From, gaps[0].To).UTC()

	if !slices.ContainsFunc(gaps, func(gap coverage.Gap) bool { return gap.Kind != coverage.Silent }) {
		f.Basis = Inferred
		f.Evidence = []string{"Possible causes: the proxy was killed or is frozen, its log file is incomplete, or " +
			"it is waiting for a broker that does not respond."}
		if v.Options.Sink != "" {
			f.Evidence = []string{"Possible causes: the proxy was killed or cannot reach the audit topic, or its " +
				"audit events are late."}
		}
		if gaps[0].IsPluginOutage() {
			f.Evidence = []string{"The audit plugin has stopped, is hung or cannot write. " +
				"Its log does not show whether the proxy is still running."}
		}
	}

	if slices.ContainsFunc(gaps, func(gap coverage.Gap) bool { return gap.Kind == coverage.Offline }) {
		f.Since = time.Time{} // the brokers do not tell
		f.Advice = "Bring back the broker that has these audit events. Until then, proxies keep new events on their disks."
	}
	if !f.Since.IsZero() {
		f.span.From = micros.FromTime(f.Since)
	}

	for _, gap := range gaps {
		f.span.To = max(f.span.To, micros.FromTime(gap.To))
		f.span.Ongoing = f.span.Ongoing || gap.To.IsZero() || v.End.Sub(f.span.To) < ledger.MinTroubleDuration
	}

	subject := "The audit log"
	if proxy != "" && !gaps[0].NamesProxy {
		subject = "The audit log of " + english.Named("proxy", proxy)
	}

	f.Text = fmt.Sprintf("%s is missing %s.", subject, quoteIfUnprintable(gaps[0].What))
	const listed = 3
	rest := gaps[1:]
	for _, gap := range rest[:min(len(rest), listed)] {
		when := "The log"
		if later := cmp.Or(gap.From, gap.To).Sub(f.Since); !f.Since.IsZero() && later >= time.Second {
			when = FormatDuration(later) + " later, the log"
		}
		f.Evidence = append(f.Evidence, fmt.Sprintf("%s is also missing %s.", when, quoteIfUnprintable(gap.What)))
	}

	if len(rest) > listed {
		f.Evidence = append(f.Evidence,
			fmt.Sprintf("The log has %s.", english.GroupedCount(int64(len(rest)-listed), "more gap")))
	}
	return f
}

func findingsForEvictedData(v *ledger.View) []Finding {
	f := Finding{
		Kind:   LogIncomplete,
		Group:  v.Options.Group,
		Basis:  Seen,
		span:   ledger.Span{Ongoing: true},
		Text:   "The audit log is too large for the memory of the analysis, so findings may be missing.",
		Advice: "Select a group, a topic or a shorter period.",
	}

	if n := v.Dropped.Events; n > 0 {
		f.Evidence = append(f.Evidence,
			fmt.Sprintf("%s of further partitions, members or proxies were left out.", english.GroupedCount(n,
				"audit event")))
	}
	if n := v.Dropped.Undecided; n > 0 {
		f.Evidence = append(f.Evidence,
			fmt.Sprintf("%s %s dropped from memory before the log showed whether %s redelivered.",
				english.GroupedCount(n, "record"), english.OneOrMany(n, "was", "were"),
				english.OneOrMany(n, "it was", "they were")))
	}

	if f.Evidence == nil {
		return nil
	}
	return []Finding{f}
}
