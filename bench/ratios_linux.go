package main

import (
	"fmt"

	"github.com/ackproxy/ackproxy/bench/internal/peer"
	"github.com/ackproxy/ackproxy/bench/internal/report"
)

// ratios compares each ackproxy with HAProxy, and with each other build before it that has the same setup.
func ratios(w workload, peers []*peer.Peer) (all []report.Budget) {
	for i, p := range peers {
		for j, other := range peers {
			sameSetup := j < i && other.Build != "" && other.Setup == p.Setup
			if p.Build == "" || p.TLS != other.TLS || !sameSetup && other.Name != "haproxy" && other.Name != "haproxy-tls" {
				continue
			}
			for _, m := range []report.Metric{report.Requests, report.CPURequest} {
				all = append(all, report.Budget{What: fmt.Sprintf("%s: %s, %s / %s", w.name, m.Head(), p.Name, other.Name),
					Workload: w.name, Metric: m, Peer: p.Name, Against: []string{other.Name}})
			}
		}
	}
	return all
}
