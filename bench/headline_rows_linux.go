package main

import (
	"fmt"
	"slices"

	"github.com/ackproxy/ackproxy/bench/internal/peer"
	"github.com/ackproxy/ackproxy/bench/internal/report"
)

// audited is this checkout in the default configuration, with an audit file.
const audited = "ackproxy-audit"

// headlineLoad is a workload of the headline, with the rows that it gives.
type headlineLoad struct {
	part, workload string
	rows           []report.Budget
}

func (h *headline) loads() []headlineLoad {
	return []headlineLoad{
		{"saturated", "ack-16", append(h.saturatedRows("ack-16", .8, 1.25), offRow("ack-16"))},
		{"saturated", "ack-256", append(h.saturatedRows("ack-256", .8, 1.25), offRow("ack-256"))},
		{"saturated", "member-1", h.saturatedRows("member-1", .75, 1.35)},
		{"saturated", "member-100", h.saturatedRows("member-100", .75, 1.35)},
		{"large", "member-100k", h.againstAll("member-100k", peer.Audit)},
		{"dlq", "member-100-dlq", h.againstAll("member-100-dlq", peer.DLQ)},
		{"pipelined", "ack-16x32", h.pipelinedRows("ack-16x32")},
		{"pipelined", "ack-256x32", h.pipelinedRows("ack-256x32")},
	}
}

// saturatedRows compares the default configuration with HAProxy and Kroxylicious.
func (h *headline) saturatedRows(workload string, leastRequests, mostCPU float64) []report.Budget {
	rows := func(name string) []report.Budget {
		perCPU := report.Budget{What: fmt.Sprintf("%s: req/CPU s, %s / kroxylicious", workload, name), Workload: workload,
			Metric: report.CPURequest, Peer: name, Against: "kroxylicious", Inverse: true}
		return []report.Budget{ratio(workload, report.Requests, name, "haproxy"), ratio(workload, report.CPURequest, name, "haproxy"), perCPU}
	}
	all := rows(audited)
	all[0].AtLeast, all[1].AtMost, all[2].AtLeast = leastRequests, mostCPU, 1
	for _, name := range h.builds(peer.Audit) {
		all = append(all, secondary(rows(name)...)...)
	}
	return all
}

// offRow compares ackproxy without metrics and audit log with HAProxy.
func offRow(workload string) report.Budget {
	row := ratio(workload, report.Requests, "ackproxy", "haproxy")
	row.AtLeast = .95
	return row
}

// againstAll compares a setup with HAProxy, and with the same setup of each variant.
func (h *headline) againstAll(workload string, setup peer.Setup) (all []report.Budget) {
	name := "ackproxy" + setup.Suffix()
	for _, other := range append([]string{"haproxy"}, h.builds(setup)...) {
		all = append(all, ratio(workload, report.Requests, name, other), ratio(workload, report.CPURequest, name, other))
	}
	return all
}

// pipelinedRows compares the default configuration with each variant, or with HAProxy if there is none.
func (h *headline) pipelinedRows(workload string) (all []report.Budget) {
	others := h.builds(peer.Audit)
	if len(others) == 0 {
		others = []string{"haproxy"}
	}
	for _, other := range others {
		all = append(all, ratio(workload, report.Requests, audited, other))
	}
	return all
}

// backlogRows compares the records/s from a real broker with those through HAProxy.
func (h *headline) backlogRows() (all []report.Budget) {
	for _, name := range []string{audited, "ackproxy-kafka"} {
		row := ratio(backlogName, report.Records, name, "haproxy")
		row.AtLeast = .95
		all = append(all, row)
	}
	for _, name := range h.builds(peer.Audit) {
		all = append(all, secondary(ratio(backlogName, report.Records, name, "haproxy"))...)
	}
	return all
}

// lossRows demands of each contender that has written an audit log that it has lost nothing, with any workload.
func lossRows(r *report.Report) (all []report.Budget) {
	for _, p := range r.Peers {
		if slices.ContainsFunc(r.Cells, func(c report.Cell) bool { return c.Peer == p.Name && len(c.Figures[report.AuditLines]) > 0 }) {
			all = append(all, report.Budget{What: "all loads: lines lost, " + p.Name, Metric: report.AuditLost, Peer: p.Name, Never: true},
				report.Budget{What: "all loads: intents failed, " + p.Name, Metric: report.NoIntent, Peer: p.Name, Never: true})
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
