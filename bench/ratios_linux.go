package main

import (
	"fmt"

	"github.com/ackproxy/ackproxy/bench/internal/peer"
	"github.com/ackproxy/ackproxy/bench/internal/report"
)

// ratio is the ratio of a metric between two contenders. For CPU time, less is better.
func ratio(workload string, m report.Metric, name, against string) report.Budget {
	return report.Budget{What: fmt.Sprintf("%s: %s, %s / %s", workload, m.Head(), name, against), Workload: workload, Metric: m, Peer: name, Against: against}
}

// addedLatency is how much longer the median request takes through a contender than without one.
func addedLatency(workload, name string) report.Budget {
	return report.Budget{What: fmt.Sprintf("%s: %s, %s - %s", workload, report.P50.Head(), name, peer.DirectName), Workload: workload,
		Metric: report.P50, Peer: name, Against: peer.DirectName, Difference: true}
}

// ratios compares each ackproxy with the other proxies, with each build before it that has the same setup, and metrics
// alone with everything off. Without a proxy, there is only the latency to compare.
func ratios(w workload, peers []*peer.Peer) (all []report.Budget) {
	for i, p := range peers {
		for j, other := range peers {
			if other.Name == peer.DirectName {
				if p != other {
					all = append(all, addedLatency(w.name, p.Name))
				}
				continue
			}
			foreign := other.Build == ""
			earlierBuild := j < i && other.Setup == p.Setup
			withoutMetrics := other.Build == p.Build && p.Setup == peer.Metrics && other.Setup == peer.Nothing
			if w.flood == 0 && p.Build != "" && p.TLS == other.TLS && (foreign || earlierBuild || withoutMetrics) {
				all = append(all, ratio(w.name, w.show()[0], p.Name, other.Name), ratio(w.name, report.CPURequest, p.Name, other.Name))
			}
		}
	}
	return all
}
