package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/ackproxy/ackproxy/bench/internal/report"
	"github.com/ackproxy/ackproxy/bench/internal/stats"
)

// busiest is the measurement in which one of the benchmark's own processes used most of a processor.
type busiest struct {
	percent        float64
	peer, workload string
}

func (m busiest) String() string {
	return fmt.Sprintf("%.0f %% (%s, %s)", m.percent, m.workload, m.peer)
}

// finding reports whether the figures can be trusted: whether the load generator or the broker was the bottleneck, and
// which other processes were running.
func (b *bench) finding() {
	say := func(format string, args ...any) {
		b.report.Findings = append(b.report.Findings, fmt.Sprintf(format, args...))
	}
	for _, end := range []struct {
		name string
		m    report.Metric
	}{{"load generator", report.CPULoad}, {"broker stand-in", report.CPUBroker}} {
		most := b.busiest(end.m)
		if most.workload == "" {
			continue
		}
		say("the %s, one thread, used at most %v of a processor", end.name, most)
		if most.percent > 95 {
			say("WARNING: the %s may have held %s up with %s", end.name, most.peer, most.workload)
		}
	}
	if len(b.others) > 0 {
		say("other processes used %.2f processors at the median, %.2f at most", stats.Median(b.others), slices.Max(b.others))
		if stats.Median(b.others) > .2 {
			say("WARNING: the machine was not quiet; trust no figure by itself, and ratios little")
		}
	}
	if text, err := os.ReadFile(complaints(b.dir)); err == nil && len(text) > 0 {
		first, _, _ := strings.Cut(string(text), "\n")
		say("WARNING: the broker stand-in ended connections: %s", first)
	}
}

// busiest returns the highest median of a metric over all measurements.
func (b *bench) busiest(m report.Metric) (most busiest) {
	for _, c := range b.report.Cells {
		if v := stats.Median(c.Figures[m]); v > most.percent {
			most = busiest{v, c.Peer, c.Workload}
		}
	}
	return most
}

// print writes the report. The table comes first, so that an error in writing a file does not lose the results.
func (b *bench) print() error {
	var errs []error
	if b.format == "json" {
		e := json.NewEncoder(os.Stdout)
		e.SetIndent("", " ")
		errs = append(errs, e.Encode(b.report))
	} else {
		b.report.Table(os.Stdout)
		fmt.Println()
		b.report.BudgetTable(os.Stdout, b.budgets)
	}
	if b.jsonFile != "" {
		errs = append(errs, b.report.Save(b.jsonFile))
	}
	return errors.Join(errs...)
}

// countLosses reports the work that a proxy has left out, because that makes it look faster.
func (b *bench) countLosses() {
	for _, c := range b.report.Cells {
		sum := func(m report.Metric) float64 { return stats.Sum(c.Figures[m]) }
		if len(c.Figures[report.AuditLines]) == 0 {
			continue
		}
		text := fmt.Sprintf("%s, %s: %.0f audit events written, %.0f lost, %.0f intents failed", c.Peer, c.Workload,
			sum(report.AuditLines), sum(report.AuditLost), sum(report.NoIntent))
		if sum(report.AuditLost)+sum(report.NoIntent) > 0 {
			text = "WARNING: " + text
		}
		b.report.Findings = append(b.report.Findings, text)
	}
}

// finish adds the findings to the report, and prints it.
func (b *bench) finish() error {
	b.finding()
	b.countLosses()
	b.report.Seconds = time.Since(b.report.Started).Seconds()
	b.say.done()
	return errors.Join(b.print(), b.faults())
}

// faults returns an error if a contender has failed, or has left out work.
func (b *bench) faults() error {
	var all []error
	for _, c := range b.report.Cells {
		switch {
		case len(c.Errors) > 0:
			all = append(all, fmt.Errorf("%s has failed with %s", c.Peer, c.Workload))
		case stats.Sum(c.Figures[report.AuditLost])+stats.Sum(c.Figures[report.NoIntent]) > 0:
			all = append(all, fmt.Errorf("%s has lost audit lines or intents with %s", c.Peer, c.Workload))
		}
	}
	return errors.Join(all...)
}
