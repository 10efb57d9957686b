package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log"
	"maps"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/ackproxy/ackproxy/e2e/client"
	"github.com/ackproxy/ackproxy/internal/inspect/findings"
)

// A report names pauses from 10 s on. A ledger has the times of acknowledgements, not of deliveries, so both bounds have a margin.
const (
	pauseMargin = 2 * time.Second
	mustBeNamed = 10*time.Second + pauseMargin
	mayBeNamed  = 10*time.Second - pauseMargin
)

// alwaysNamed is the length from which a report has no excuse for omitting a pause.
const alwaysNamed = 20 * time.Second

// pause stands for a pause that a report lists, with or without a finding.
const pause findings.Kind = "pause"

// findingsSince runs "ackproxy report".
func (r *rig) findingsSince(ctx context.Context, since time.Time) ([]findings.Finding, error) {
	text, err := r.read(ctx, "report", "-o", "json", "--since", since.Format(time.RFC3339)).Output()
	if err != nil {
		return nil, err
	}
	var report findings.Report
	err = json.Unmarshal(text, &report)
	for _, t := range report.Topics {
		for _, p := range t.Pauses {
			report.Findings = append(report.Findings, findings.Finding{Kind: pause, Group: t.Group, Since: p.Since, Until: p.Until})
		}
	}
	return report.Findings, err
}

// reported returns what a report finds in the proxied groups since a time.
func (r *rig) reported(ctx context.Context, since time.Time) string {
	all, err := r.findingsSince(ctx, since)
	if err != nil {
		return "FAILED: " + err.Error()
	}
	var proxied []findings.Finding
	for _, f := range all {
		if f.Group == "" || f.Group == workerGroup || slices.ContainsFunc(r.all, func(m *member) bool { return m.Group == f.Group && m.path != direct }) {
			proxied = append(proxied, f)
			if f.Kind != pause { // which has no text
				log.Printf("report: %s, %s: %s", f.Kind, f.Group, f.Text)
			}
		}
	}
	return summarize(proxied)
}

// summarize returns the kinds and causes of some findings, and how many have each.
func summarize(all []findings.Finding) string {
	counts := map[string]int{}
	for _, f := range all {
		label := string(f.Kind)
		for _, cause := range slices.Sorted(maps.Keys(f.Causes)) {
			label += "/" + string(cause)
		}
		counts[label]++
	}
	var found []string
	for _, label := range slices.Sorted(maps.Keys(counts)) {
		found = append(found, fmt.Sprintf("%s (%d)", label, counts[label]))
	}
	return strings.Join(found, ", ")
}

// namesPause reports whether a finding says that a member paused in a period.
func namesPause(f findings.Finding, m *member, p period) bool {
	aboutWork := f.Kind == findings.Broker || f.Kind == findings.Slow || f.Kind == findings.Failing || f.Kind == pause
	inPeriod := f.Since.Before(p.to.Add(-mayBeNamed/2)) && (f.Ongoing || f.Until.After(p.from))
	return f.Group == m.Group && aboutWork && inPeriod
}

// mayBeChance reports whether a short pause has room for fewer than ten of the deliveries that were usual before a time.
// A report omits such a pause, because random arrivals cause it too. On a busy machine, deliveries are fewer and larger.
func mayBeChance(length time.Duration, deliveries []client.Event, before time.Time) bool {
	var usualInterval time.Duration
	for partition := range int32(brokers) {
		var times []time.Time
		for _, delivery := range deliveries {
			if delivery.Partition == partition && delivery.At.Before(before) {
				times = append(times, delivery.At)
			}
		}
		slices.SortFunc(times, time.Time.Compare)
		usualInterval = max(usualInterval, meanIntervalOfLatestFlow(times))
	}
	return length < alwaysNamed && length-pauseMargin < 10*usualInterval
}

// meanIntervalOfLatestFlow leaves out pauses. Like a report, it looks beyond a pause only if less than a minute follows it.
func meanIntervalOfLatestFlow(times []time.Time) time.Duration {
	var flowed time.Duration
	var intervals int
	for i := len(times) - 1; i > 0; i-- {
		if interval := times[i].Sub(times[i-1]); interval < mayBeNamed {
			flowed += interval
			intervals++
		} else if flowed >= time.Minute {
			break
		}
	}
	return flowed / time.Duration(max(intervals, 1))
}

// printStalls holds the findings of the whole run against the ledgers. It reports whether each long pause of a proxied
// member has a finding, and each stall in a finding has happened.
func (r *rig) printStalls(out io.Writer, periods []period, e *evidence, all []findings.Finding) (ok bool) {
	table := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	defer table.Flush()
	fmt.Fprintf(table, "\nFAULT\tPAUSED %v\tNOT NAMED\tSPLIT\tFEW DELIVERIES\tNAMED AS\n", mustBeNamed)
	ok = true
	for _, p := range periods {
		var named []findings.Finding
		var unnamed, split, sparse []string
		for _, m := range r.all {
			length := longestPause(m.acks(), p)
			if m.path == direct || p.measure == onPurpose || length < mustBeNamed {
				continue
			}
			if i := slices.IndexFunc(all, func(f findings.Finding) bool { return namesPause(f, m, p) }); i >= 0 {
				named = append(named, all[i])
			} else if e.splitsPause(m, p) {
				split = append(split, m.Group)
			} else if mayBeChance(length, e.deliveries[m.Group], p.from) {
				sparse = append(sparse, m.Group)
			} else {
				unnamed = append(unnamed, m.Group)
			}
		}
		ok = ok && unnamed == nil
		fmt.Fprintf(table, "%s\t%d\t%s\t%s\t%s\t%s\n", p.title(), len(named)+len(unnamed)+len(split)+len(sparse),
			strings.Join(unnamed, " "), strings.Join(split, " "), strings.Join(sparse, " "), summarize(named))
	}
	for _, m := range r.all {
		for _, f := range all {
			_, stalled := f.Causes[findings.CauseStalled]
			if stalled && f.Group == m.Group && longestPause(m.acks(), period{from: f.Since, to: f.Until}) < mayBeNamed {
				ok = false
				fmt.Fprintf(table, "FALSE FINDING in %s at %s: %s\n", f.Group, f.Since.Format(time.TimeOnly), f.Text)
			}
		}
	}
	return ok
}
