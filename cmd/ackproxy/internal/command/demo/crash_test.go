package demo

import (
	"bytes"
	"context"
	"io"
	"slices"
	"testing"
	"time"

	"github.com/ackproxy/ackproxy/internal/inspect/findings"
	"github.com/ackproxy/ackproxy/internal/inspect/ledger"
	"github.com/ackproxy/ackproxy/internal/inspect/story"
)

// examiner passes the audit log on, and closes found once it shows both faults of the demo.
type examiner struct {
	to       io.Writer
	analyzer *findings.Analyzer
	latest   []findings.Finding
	found    chan struct{}
}

func (x *examiner) Write(lines []byte) (int, error) {
	if isClosed(x.found) {
		return x.to.Write(lines)
	}

	for line := range bytes.Lines(lines) {
		if e, err := story.Parse(line); err == nil {
			x.analyzer.Add(e)
		}
	}

	x.latest = x.analyzer.Snapshot(ledger.ExternalFacts{}).Findings
	outlier := func(f findings.Finding) bool { return f.Kind == findings.Outlier && f.ClientID == memberName(3) }
	crash := func(f findings.Finding) bool { return f.Kind == findings.Repeated && f.ClientID == crashName+onPurpose }
	if slices.ContainsFunc(x.latest, outlier) && slices.ContainsFunc(x.latest, crash) {
		close(x.found)
	}
	return x.to.Write(lines)
}

func TestReportFindsTheFaults(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()

	x := &examiner{analyzer: findings.New(ledger.Options{}), found: make(chan struct{})}
	between := func(w io.Writer) io.Writer {
		x.to = w
		return x
	}

	r, report, err := Run(ctx, x.found, Options{Members: 3, Brokers: 3, Rate: demoRate, Seed: 1, Between: between})
	if err != nil || !r.Match {
		t.Fatalf("got error %v, notes %v and %+v; want a match\nfindings: %+v", err, report.Notes, r, x.latest)
	}
}
