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
	name, title string
	kind        frames.Kind
	conns       int     // each has one request in flight
	flood       int     // requests in flight on one more connection, which is not measured
	rate        float64 // requests per second; 0: as many as possible
	dlq         bool    // ackproxy runs it with the policy dlq
	lines       uint64  // audit lines for a request
	rejects     uint64  // dead letters for a request
}

// idleName is the name for the measurement with idle connections.
const idleName = "idle"

const floodName = "flood"

// workloads returns the workloads of a run, in order.
func workloads() []workload {
	const members = "256 members that fetch, hold and acknowledge "
	return []workload{
		{name: "java-24", title: "64 members like Java's, on 24 partitions with transaction markers and 1 % Rejects, with the policy dlq", kind: frames.Java,
			conns: 64, lines: 2 * frames.Partitions, dlq: true, rejects: frames.JavaRejects},
		{name: "ack-1", title: "ShareAcknowledge, 1 connection", kind: frames.Ack, conns: 1, lines: 1},
		{name: "ack-16", title: "ShareAcknowledge, 16 connections", kind: frames.Ack, conns: 16, lines: 1},
		{name: "ack-256", title: "ShareAcknowledge, 256 connections", kind: frames.Ack, conns: 256, lines: 1},
		{name: "member-100", title: members + "100 records at a time", kind: frames.Member100, conns: 256, lines: 2},
		{name: "member-100k", title: members + "100 records of 1 KiB at a time", kind: frames.Member100K, conns: 256, lines: 2},
		{name: "member-100-dlq", title: members + "100 records at a time, with the policy dlq and no Reject", kind: frames.Accept100,
			conns: 256, lines: 2, dlq: true},
		{name: floodName, title: "16 members at 1,000 requests/s in all, beside a client with 1,000 requests in flight", kind: frames.Member100,
			conns: 16, rate: 1000, flood: 1000, lines: 2},
		{name: "fetch-4", title: "Fetch of 1 MiB, 4 connections", kind: frames.Fetch, conns: 4},
		{name: "produce-16", title: "Produce of 16 KiB, 16 connections", kind: frames.Produce, conns: 16},
	}
}

// show returns the columns of the workload's table.
func (w workload) show() []report.Metric {
	if w.flood > 0 { // most CPU time is for the flood, whose requests are not counted
		return []report.Metric{report.Requests, report.P50, report.P99, report.CPUProxy}
	}
	speed := report.Requests
	if w.kind == frames.Fetch {
		speed = report.Bandwidth
	}
	return []report.Metric{speed, report.P50, report.P99, report.CPURequest, report.CPUProxy, report.CPULoad, report.CPUBroker}
}

// takes returns those of the contenders that are measured with the workload. The policy dlq is on for its own workloads,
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
	return report.Workload{Name: w.name, Title: w.title, Connections: w.conns, Depth: 1, RequestBytes: len(p.Request.Bytes),
		ResponseBytes: len(p.Response.Bytes), Show: w.show()}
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
