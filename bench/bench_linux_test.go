package main

import (
	"bytes"
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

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
	if err != nil || idle || strings.Join(names, " ") != "ack-1 ack-16 ack-1x32 ack-16x32 fetch-4" {
		t.Errorf("%v, %v, %v", names, idle, err)
	}
	if _, idle, err = choose("idle"); err != nil || !idle {
		t.Errorf("%v, %v", idle, err)
	}
	if _, _, err = choose("ack-3"); err == nil {
		t.Error("an unknown workload is taken")
	}
}

// TestBudgetsExist: every budget names a workload and contenders that exist.
func TestBudgetsExist(t *testing.T) {
	known := map[string]bool{idleName: true}
	for _, w := range workloads() {
		known[w.name] = true
		if d := w.describe(); len(d.Show) == 0 || d.RequestBytes == 0 {
			t.Errorf("%+v", d)
		}
	}
	for _, p := range slices.Concat(peerNames, tlsPeerNames) {
		known[p] = true
	}
	for _, b := range slices.Concat(report.Budgets("ackproxy", "ackproxy-metrics", "ackproxy-audit"), report.TLSBudgets("ackproxy-tls")) {
		for _, name := range append([]string{b.Workload, b.Peer}, b.Against...) {
			if !known[name] {
				t.Errorf("%s: %q is not measured", b.What, name)
			}
		}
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


// TestPlot: the plot of a report has a bar for each figure.
func TestPlot(t *testing.T) {
	r := &report.Report{Rounds: 1, Peers: []report.Peer{{Name: "haproxy"}, {Name: "ackproxy"}}}
	for _, w := range workloads() {
		for _, p := range r.Peers {
			r.Cell(p.Name, w.name).Add(map[report.Metric]float64{report.Requests: 1000, report.CPURequest: 12, report.P50: 50, report.P99: 90,
				report.Bandwidth: 2000})
		}
	}
	r.Cell("ackproxy", idleName).Add(map[report.Metric]float64{report.PerConn: 10})
	path := filepath.Join(t.TempDir(), "x.svg")
	if err := plotFile(r, path); err != nil {
		t.Fatal(err)
	}
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	const bars = 2*(4+4+4+4+3) + 1
	if n := bytes.Count(b, []byte("<title>")); n != bars {
		t.Errorf("%d bars, not %d", n, bars)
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
