package main

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ackproxy/ackproxy/bench/internal/peer"
	"github.com/ackproxy/ackproxy/bench/internal/report"
)

func TestChoose(t *testing.T) {
	all, idle, err := choose("")
	if err != nil || !idle || len(all) != len(workloads()) {
		t.Errorf("%d, %v, %v", len(all), idle, err)
	}
	some, idle, err := choose("fetch-4,ack-1*,ack-16")
	var names []string
	for _, w := range some {
		names = append(names, w.name)
	}
	if err != nil || idle || strings.Join(names, " ") != "ack-1 ack-16 fetch-4" {
		t.Errorf("%v, %v, %v", names, idle, err)
	}
	if _, idle, err = choose("idle"); err != nil || !idle {
		t.Errorf("%v, %v", idle, err)
	}
	if _, _, err = choose("ack-3"); err == nil {
		t.Error("an unknown workload is taken")
	}
}

func TestVariants(t *testing.T) {
	var v variants
	if err := v.Set("one=env GOMAXPROCS=1 bin/ackproxy"); err != nil || v[0] != [2]string{"one", "env GOMAXPROCS=1 bin/ackproxy"} {
		t.Errorf("%v, %v", v, err)
	}
	for _, bad := range []string{"", "=x", "x=", "a b=x", "x"} {
		if v.Set(bad) == nil {
			t.Errorf("%q is taken", bad)
		}
	}
}

// TestReportIsJSON: a report can also be written if a contender has failed.
func TestReportIsJSON(t *testing.T) {
	r := &report.Report{Format: report.Format}
	r.Cell("haproxy", "ack-1").Errors = []string{"gone"}
	if _, err := json.Marshal(r); err != nil {
		t.Error(err)
	}
}

// TestHeadlineRowsExist: every row names a workload and contenders that the headline has.
func TestHeadlineRowsExist(t *testing.T) {
	h := &headline{}
	if err := h.parse([]string{"-variant", "v=/bin/ackproxy"}); err != nil {
		t.Fatal(err)
	}
	started := strings.Split(h.peersOptions.peers, ",")
	for _, setup := range h.setups {
		started = append(started, h.builds(setup)...)
	}
	for _, l := range h.loads() {
		if _, _, err := choose(l.workload); err != nil || h.skips(l.part) {
			t.Errorf("%s of the part %s is not measured: %v", l.workload, l.part, err)
		}
		for _, row := range l.rows {
			if row.Workload != l.workload || !slices.Contains(started, row.Peer) || !slices.Contains(started, row.Against) {
				t.Errorf("%s is not measured", row.What)
			}
		}
	}
}

// TestRoundsGoToWideIntervals: only the contenders of an imprecise ratio get further rounds, and only until it is precise.
func TestRoundsGoToWideIntervals(t *testing.T) {
	b := &bench{report: &report.Report{}, say: &progress{}, random: rand.New(rand.NewPCG(1, 0))}
	turns := map[string]int{}
	one := &trial{workload: workload{name: "w"}, peers: []*peer.Peer{{Name: "base"}, {Name: "steady"}, {Name: "noisy"}},
		budgets: []report.Budget{ratio("w", report.Requests, "steady", "base"), ratio("w", report.Requests, "noisy", "base")}}
	one.measure = func(name string, round int) error {
		speed := 100.0
		if name == "noisy" && round == 0 {
			speed = 200
		}
		turns[name]++
		b.report.Cell(name, "w").Add(round, map[report.Metric]float64{report.Requests: speed})
		return nil
	}
	if err := b.repeat([]*trial{one}, 6, time.Hour); err != nil {
		t.Fatal(err)
	}
	if turns["steady"] != 6 || turns["noisy"] != 9 || turns["base"] != 9 { // the interval of 9 values leaves out the highest
		t.Error(turns)
	}
}

// TestMissingLinesFail: a proxy that neither writes a line nor counts it as dropped has no result.
func TestMissingLinesFail(t *testing.T) {
	admin := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprint(w, `# TYPE ackproxy_audit_events_total counter
ackproxy_audit_events_total{result="written"} 7
ackproxy_audit_events_total{result="dropped"} 3
`)
	}))
	defer admin.Close()
	r := &peer.Running{Peer: &peer.Peer{Audited: true}, Admin: admin.Listener.Addr().String()}
	if got, err := readAudit(t.Context(), r); err != nil || got.incomplete(10) != nil || got.incomplete(11) == nil || got.dropped != 3 {
		t.Errorf("%+v, %v", got, err)
	}
}

// TestFaultsFailTheRun: a script must not take a run for good in which a contender has failed or lost work.
func TestFaultsFailTheRun(t *testing.T) {
	for name, spoil := range map[string]func(*report.Cell){
		"an error":        func(c *report.Cell) { c.Errors = []string{"gone"} },
		"a lost line":     func(c *report.Cell) { c.Add(1, map[report.Metric]float64{report.AuditLost: 1}) },
		"a failed intent": func(c *report.Cell) { c.Add(1, map[report.Metric]float64{report.NoIntent: 1}) },
	} {
		b := &bench{report: &report.Report{}}
		cell := b.report.Cell("ackproxy", "w")
		cell.Add(0, map[report.Metric]float64{report.AuditLost: 0, report.NoIntent: 0})
		if err := b.faults(); err != nil {
			t.Error(err)
		}
		spoil(cell)
		if b.faults() == nil {
			t.Errorf("%s is no fault", name)
		}
	}
}
