package main

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/ackproxy/ackproxy/e2e/client"
)

// longestPause returns the longest time within a period in which a member got no record from one of the partitions.
func longestPause(acks []client.Event, p period) (longest time.Duration) {
	last := slices.Repeat([]time.Time{p.from}, brokers)
	for _, e := range acks {
		if e.At.After(p.from) && e.At.Before(p.to) {
			longest = max(longest, e.At.Sub(last[e.Partition]))
			last[e.Partition] = e.At
		}
	}
	for _, at := range last {
		longest = max(longest, p.to.Sub(at))
	}
	return longest
}

// pauses has one pause for each member.
type pauses []time.Duration

func (p pauses) median() time.Duration { return slices.Sorted(slices.Values(p))[len(p)/2] }

// String gives the median and the maximum in seconds.
func (p pauses) String() string {
	return fmt.Sprintf("%.1f (%.0f)", p.median().Seconds(), slices.Max(p).Seconds())
}

// row is how the members of one library fared in one period.
type row struct {
	pauses           map[path]pauses
	control, proxied tally
	crashes, stuck   int // of proxied members
}

func (r *rig) row(kind client.Kind, p period, e *evidence) row {
	result := row{pauses: map[path]pauses{}}
	for _, m := range r.all {
		if m.Kind != kind {
			continue
		}
		acks := m.acks()
		result.pauses[m.path] = append(result.pauses[m.path], longestPause(acks, p))
		counts := &result.proxied
		if m.path == direct {
			counts = &result.control
		}
		if e != nil {
			counts.add(m, acks, p, e)
		}
		if m.path != direct && slices.Contains(p.stuck, m.ID) && !p.mayStall(kind) {
			result.stuck++
		}
		for _, at := range m.crashes {
			if m.path != direct && at.After(p.from) && at.Before(p.to) {
				result.crashes++
			}
		}
	}
	return result
}

// problems has what is wrong with a row.
type problems struct {
	// comparison has the pauses that are too long only beside those of the direct members, who can be lucky.
	comparison []string
	certain    []string
}

// judge returns what is wrong with the row of a library in a period.
func (w row) judge(kind client.Kind, p period) (found problems) {
	m := p.measureFor(kind)
	const allowance = 5 * time.Second
	limit := allowance
	if m == againstControl {
		limit += p.control(w.pauses[direct]) * 12 / 10
	}
	for _, via := range []path{viaSidecar, viaGateway} {
		if !m.hasLimit() || w.pauses[via].median() <= limit {
			continue
		}
		text := fmt.Sprintf("%s above %.1f s", via, limit.Seconds())
		if m == againstControl {
			found.comparison = append(found.comparison, text)
		} else {
			found.certain = append(found.certain, text)
		}
	}
	// Only one sidecar of each library has a single bootstrap broker, and a median would hide it.
	if m == againstRestartLimit && slices.Max(w.pauses[viaSidecar]) > 2*limit {
		found.certain = append(found.certain, fmt.Sprintf("one sidecar above %.1f s", 2*limit.Seconds()))
	}
	if w.stuck > 0 {
		found.certain = append(found.certain, fmt.Sprint(w.stuck, " not recovered"))
	}
	if w.crashes > 0 {
		found.certain = append(found.certain, fmt.Sprint(w.crashes, " crashes"))
	}
	if w.proxied.lost > 0 {
		found.certain = append(found.certain, fmt.Sprint(w.proxied.lost, " lost"))
	}
	if w.proxied.invented > 0 {
		found.certain = append(found.certain, fmt.Sprint(w.proxied.invented, " invented"))
	}
	return found
}

// verdict returns the problems as the table shows them, and whether the row is ok.
func (p problems) verdict(a attempt) (text string, ok bool) {
	text = strings.ToUpper(strings.Join(slices.Concat(p.comparison, p.certain), ", "))
	if a == firstOfTwo && p.comparison != nil && p.certain == nil {
		return text + ": see the repeat", true
	}
	return text, text == ""
}

// printTable prints a row for each period and library, and reports whether all are ok. Without evidence, it has only the pauses.
func (r *rig) printTable(out io.Writer, periods []period, e *evidence) (ok bool) {
	table := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	defer table.Flush()
	header := "FAULT\tCLIENT\tDIRECT\tSIDECAR\tGATEWAY"
	if e != nil {
		fmt.Fprintln(out, "Pauses are in seconds: the median of the members, and the longest. Counts are direct/proxied.")
		header += "\tRECORDS\tREPEATED\tLOST"
		periods = append(slices.Clip(periods), period{name: "whole run", measure: againstNothing, from: r.producer.began, to: r.producer.ended})
	}
	fmt.Fprintln(table, header+"\t")
	ok = true
	for _, p := range periods {
		for _, kind := range client.Kinds {
			w := r.row(kind, p, e)
			fmt.Fprintf(table, "%s\t%s\t%s\t%s\t%s\t", p.title(), libraries[kind], w.pauses[direct], w.pauses[viaSidecar], w.pauses[viaGateway])
			var checked []string
			if p.measureFor(kind).hasLimit() {
				checked = append(checked, "pauses ok")
			}
			if e != nil {
				fmt.Fprintf(table, "%d/%d\t%d/%d\t%d/%d\t", w.control.records, w.proxied.records, w.control.repeated, w.proxied.repeated, w.control.lost, w.proxied.lost)
				checked = append(checked, "ledgers ok")
			}
			text, rowOK := w.judge(kind, p).verdict(p.attempt)
			ok = ok && rowOK
			fmt.Fprintln(table, cmp.Or(text, strings.Join(checked, ", ")))
		}
	}
	return ok
}
