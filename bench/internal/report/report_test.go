package report

import (
	"bytes"
	"fmt"
	"math"
	"strings"
	"testing"
)

func sample() *Report {
	r := &Report{Format: Format, Commit: "abc", Rounds: 4, Peers: []Peer{{Name: "haproxy", Title: "HAProxy"}, {Name: "ackproxy", Title: "us"}},
		Missing:   []Missing{{Name: "kroxylicious", Why: "not fetched"}},
		Workloads: []Workload{{Name: "ack-16", Title: "16 connections", Show: []Metric{Requests, CPURequest}}},
		Findings:  []string{"the generator was idle"}}
	r.Machine.Processor = "some"
	for i := range 4 {
		r.Cell("haproxy", "ack-16").Add(i, map[Metric]float64{Requests: 50_000 + float64(i)*10, CPURequest: 15})
		r.Cell("ackproxy", "ack-16").Add(i, map[Metric]float64{Requests: 49_000 + float64(i)*10, CPURequest: 18})
	}
	r.Cell("haproxy", "ack-16").Errors = []string{"it fell over once"}
	return r
}

func contains(t *testing.T, text string, wants ...string) {
	t.Helper()
	for _, want := range wants {
		if !strings.Contains(text, want) {
			t.Errorf("no %q in\n%s", want, text)
		}
	}
}

func TestTableIsComplete(t *testing.T) {
	var b bytes.Buffer
	sample().Table(&b)
	contains(t, b.String(), "LEFT OUT: not fetched", "FAILED: haproxy: it fell over once", "50,015 ±0%", "the generator was idle", "CPU µs/req", "15.0 ±0%")
}

func TestNumbers(t *testing.T) {
	for want, got := range map[string]string{"1,234,567": number(1234567, 0), "-1,234.5": number(-1234.5, 1), "0.12": number(.123, 2),
		"-": number(math.NaN(), 1), "999": number(999, 0), "0.0": number(-.01, 1)} {
		if got != want {
			t.Errorf("%q, want %q", got, want)
		}
	}
}

func rowOf(r *Report, b Budget) string {
	var w bytes.Buffer
	r.BudgetTable(&w, []Budget{b})
	_, row, _ := strings.Cut(w.String(), "\n")
	return strings.Join(strings.Fields(row), " ")
}

func TestResultRows(t *testing.T) {
	r := &Report{}
	for round := range 6 {
		r.Cell("them", "w").Add(round, map[Metric]float64{CPURequest: 20})
		r.Cell("us", "w").Add(round, map[Metric]float64{CPURequest: 16, AuditLost: 0})
		r.Cell("noisy", "w").Add(round, map[Metric]float64{CPURequest: float64(10 + 4*round), AuditLost: 0})
		r.Cell("noisy", "x").Add(round, map[Metric]float64{AuditLost: float64(round / 4)})
		r.Cell("broken", "w").Add(round, map[Metric]float64{CPURequest: 1, AuditLost: 0})
	}
	r.Cell("broken", "w").Errors = []string{"gone"}
	for _, c := range []struct {
		want   string
		budget Budget
	}{
		{"0.80 ±0% 6", Budget{Peer: "us", Against: "them"}},
		{"1.25 ±0% 6", Budget{Peer: "them", Against: "us"}},
		{"4.00 ±0% 6", Budget{Peer: "them", Against: "us", Difference: true}},
		{"16.00 ±0% 6", Budget{Peer: "us"}},
		{"1.00 ±50% 6 IMPRECISE", Budget{Peer: "noisy", Against: "them"}},
		{"- - 0 FAILED", Budget{Peer: "broken", Against: "them"}},
		{"- - 0 FAILED", Budget{Peer: "us", Against: "broken"}},
		{"- - 0 NOT MEASURED", Budget{Peer: "us", Against: "absent"}},
		{"0 - 6", Budget{Peer: "us", Total: true}},
		{"2 - 12", Budget{Peer: "noisy", Total: true}},
		{"- - 0 FAILED", Budget{Peer: "broken", Total: true}},
	} {
		b, want := c.budget, c.want
		if b.Workload, b.Metric = "w", CPURequest; b.Total {
			b.Workload, b.Metric = "", AuditLost
		}
		if got := rowOf(r, b); got != want {
			t.Errorf("%+v: %q, want %q", b, got, want)
		}
	}
}

// TestRatiosAreOfOneRound: a contender that sits out a round does not shift the later ones.
func TestRatiosAreOfOneRound(t *testing.T) {
	r := &Report{}
	for round, speed := range []float64{10, 20, 40} {
		r.Cell("us", "w").Add(round, map[Metric]float64{Requests: speed})
		if round != 1 {
			r.Cell("them", "w").Add(round, map[Metric]float64{Requests: 2 * speed})
		}
	}
	if got := fmt.Sprint(Budget{Workload: "w", Metric: Requests, Peer: "us", Against: "them"}.values(r)); got != "[0.5 0.5]" {
		t.Error(got)
	}
}
