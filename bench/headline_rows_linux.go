package main

import (
	"slices"

	"github.com/ackproxy/ackproxy/bench/internal/peer"
	"github.com/ackproxy/ackproxy/bench/internal/report"
)

// This checkout in the default configuration, with an audit file, and the same with the policy dlq.
const (
	audited     = "ackproxy-audit"
	withLetters = "ackproxy-dlq"

	// ownLetters is HAProxy, with a member that produces its own dead letters.
	ownLetters = "haproxy-own-dlq"
)

// headlineLoad is a workload of the headline, with the rows that it gives.
type headlineLoad struct {
	part, workload string
	rows           []report.Budget
}

func (h *headline) loads() []headlineLoad {
	return []headlineLoad{
		{"dlq", "java-24", h.againstAll("java-24", peer.DLQ)},
		{"dlq", "member-100-dlq", h.againstAll("member-100-dlq", peer.DLQ)},
		{"saturated", "ack-256", append(h.againstAll("ack-256", peer.Audit), kroxyliciousRow("ack-256"))},
		{"saturated", "member-100", append(h.againstAll("member-100", peer.Audit), kroxyliciousRow("member-100"))},
		{"large", "member-100k", h.againstAll("member-100k", peer.Audit)},
		{"plain", "produce-16", plainRows("produce-16")},
		{"plain", "fetch-4", plainRows("fetch-4")},
		{"flood", floodName, h.floodRows()},
	}
}

// againstAll compares a setup with HAProxy, and with the same setup of each variant.
func (h *headline) againstAll(workload string, setup peer.Setup) []report.Budget {
	name := "ackproxy" + setup.Suffix()
	all := secondary(ratio(workload, report.Requests, name, "haproxy"))
	for _, other := range append([]string{"haproxy"}, h.builds(setup)...) {
		all = append(all, ratio(workload, report.CPURequest, name, other))
	}
	for _, other := range h.builds(setup) {
		all = append(all, secondary(ratio(workload, report.Requests, name, other))...)
	}
	return all
}

// plainRows compares the CPU time for requests outside share groups, with and without TLS.
func plainRows(workload string) (all []report.Budget) {
	for _, suffix := range []string{"", "-tls"} {
		for _, other := range []string{"haproxy", "kroxylicious"} {
			all = append(all, ratio(workload, report.CPURequest, audited+suffix, other+suffix))
		}
	}
	return secondary(all...)
}

func kroxyliciousRow(workload string) report.Budget {
	return secondary(ratio(workload, report.CPURequest, audited, "kroxylicious"))[0]
}

// floodRows has what each proxy adds to the median of the clients beside a flood.
func (h *headline) floodRows() (all []report.Budget) {
	for _, name := range append([]string{audited}, h.builds(peer.Audit)...) {
		all = append(all, addedLatency(floodName, name))
	}
	return all
}

// javaRows compares the records/s from a real broker with those through HAProxy.
func (h *headline) javaRows() (all []report.Budget) {
	for _, name := range []string{audited, withLetters, ownLetters} {
		all = append(all, ratio(javaName, report.Records, name, "haproxy"))
	}
	for _, name := range append(h.builds(peer.DLQ), "ackproxy-kafka") {
		all = append(all, secondary(ratio(javaName, report.Records, name, "haproxy"))...)
	}
	return all
}

// lossRows counts what each contender with an audit log has lost, with any workload. A loss also fails the run.
func lossRows(r *report.Report) (all []report.Budget) {
	for _, p := range r.Peers {
		if slices.ContainsFunc(r.Cells, func(c report.Cell) bool { return c.Peer == p.Name && len(c.Figures[report.AuditLines]) > 0 }) {
			all = append(all, report.Budget{What: "all loads: lines lost, " + p.Name, Metric: report.AuditLost, Peer: p.Name, Total: true},
				report.Budget{What: "all loads: intents failed, " + p.Name, Metric: report.NoIntent, Peer: p.Name, Total: true})
		}
	}
	return all
}

func secondary(rows ...report.Budget) []report.Budget {
	for i := range rows {
		rows[i].Secondary = true
	}
	return rows
}
