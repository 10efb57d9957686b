package main

import (
	"fmt"
	"slices"
	"strings"

	"github.com/ackproxy/ackproxy/bench/internal/frames"
	"github.com/ackproxy/ackproxy/bench/internal/peer"
	"github.com/ackproxy/ackproxy/bench/internal/report"
)

// workload is one kind of load.
type workload struct {
	name, title  string
	kind         frames.Kind
	conns, depth int
	rate         float64 // requests per second; 0: as many as possible
	dlq          bool    // ackproxy runs it with the policy dlq
	lines        uint64  // audit lines for a request
}

// idleName is the name for the measurement with idle connections.
const idleName = "idle"

// workloads returns the workloads of a run, in order.
func workloads() []workload {
	const ack = "ShareAcknowledge, 201 bytes answered by 65, "
	const members = "256 members that fetch, hold and acknowledge "
	return []workload{
		{name: "ack-1", title: ack + "1 connection", kind: frames.Ack, conns: 1, depth: 1, lines: 1},
		{name: "ack-16", title: ack + "16 connections", kind: frames.Ack, conns: 16, depth: 1, lines: 1},
		{name: "ack-256", title: ack + "256 connections", kind: frames.Ack, conns: 256, depth: 1, lines: 1},
		{name: "ack-16x32", title: ack + "16 connections with 32 requests in flight", kind: frames.Ack, conns: 16, depth: 32, lines: 1},
		{name: "ack-256x32", title: ack + "256 connections with 32 requests in flight", kind: frames.Ack, conns: 256, depth: 32, lines: 1},
		{name: "member-1", title: members + "1 record at a time", kind: frames.Member1, conns: 256, depth: 1, lines: 2},
		{name: "member-100", title: members + "100 records at a time", kind: frames.Member100, conns: 256, depth: 1, lines: 2},
		{name: "member-100k", title: members + "100 records of 1 KiB at a time", kind: frames.Member100K, conns: 256, depth: 1, lines: 2},
		{name: "member-100-dlq", title: members + "100 records at a time, with the policy dlq and no Reject", kind: frames.Accept100,
			conns: 256, depth: 1, lines: 2, dlq: true},
		{name: "fetch-4", title: "Fetch of 1 MiB, 4 connections", kind: frames.Fetch, conns: 4, depth: 1},
	}
}

// show returns the columns of the workload's table.
func (w workload) show() []report.Metric {
	speed := report.Requests
	if w.kind == frames.Fetch {
		speed = report.Bandwidth
	}
	return []report.Metric{speed, report.P50, report.P99, report.CPURequest, report.CPUProxy, report.CPULoad, report.CPUBroker}
}

// takes returns those of the contenders that are measured with the workload. The policy dlq is on for its own workload,
// and for no other.
func (w workload) takes(peers []*peer.Peer) []*peer.Peer {
	return slices.DeleteFunc(slices.Clone(peers), func(p *peer.Peer) bool { return p.Build != "" && (p.Setup == peer.DLQ) != w.dlq })
}

// describe returns the workload as it appears in the report.
func (w workload) describe() report.Workload {
	p, err := frames.Build(w.kind, frames.ShareVersion)
	if err != nil {
		panic(err) // the table above has an unknown kind
	}
	return report.Workload{Name: w.name, Title: w.title, Connections: w.conns, Depth: w.depth, RequestBytes: len(p.Request),
		ResponseBytes: len(p.Response), Show: w.show()}
}

// choose selects workloads by name. A name may end with "*". An empty list selects all.
func choose(names string) (chosen []workload, idle bool, err error) {
	if names == "" {
		return workloads(), true, nil
	}
	patterns := strings.Split(names, ",")
	any := func(name string) bool {
		return slices.ContainsFunc(patterns, func(p string) bool { return matches(p, name) })
	}
	known := []string{idleName}
	for _, w := range workloads() {
		known = append(known, w.name)
		if any(w.name) {
			chosen = append(chosen, w)
		}
	}
	for _, p := range patterns {
		if !slices.ContainsFunc(known, func(name string) bool { return matches(p, name) }) {
			return nil, false, misuse{fmt.Errorf("no workload is called %q; there are %s", p, strings.Join(known, ", "))}
		}
	}
	return chosen, any(idleName), nil
}

func matches(pattern, name string) bool {
	if prefix, ok := strings.CutSuffix(pattern, "*"); ok {
		return strings.HasPrefix(name, prefix)
	}
	return pattern == name
}
