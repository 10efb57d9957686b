package report

import (
	"cmp"
	"fmt"
	"io"
	"slices"

	"github.com/ackproxy/ackproxy/bench/internal/stats"
)

// Budget is a performance goal: a ratio between two contenders in the same run.
type Budget struct {
	What     string
	Workload string
	Metric   Metric
	Peer     string   // the contender for the numerator
	Against  []string // the better one of these is the denominator; none: the figure itself is compared
	Baseline string   // the workload of the denominator, if it is another one
	AtLeast  float64  // 0: no lower limit
	AtMost   float64  // 0: no upper limit
	Inverse  bool     // Metric is a cost, so the ratio is inverted
	Never    bool     // the figure must be 0 in every round
	Added    bool     // compare the difference instead of the ratio, in the unit of Metric
}

// Budgets are ackproxy's performance goals (docs/performance.md). peer is ackproxy without observers, metered has
// metrics, and audited has metrics and an audit log.
func Budgets(peer, metered, audited string) []Budget {
	hap, relay := []string{"haproxy"}, []string{"relay"}
	return append(DefaultBudgets(peer, metered, audited), []Budget{
		{What: "requests/s against HAProxy, 16 connections", Workload: "ack-16", Metric: Requests, Peer: peer, Against: hap, AtLeast: .95},
		{What: "requests/s against HAProxy, 256 connections", Workload: "ack-256", Metric: Requests, Peer: peer, Against: hap, AtLeast: .95},
		{What: "CPU a request against HAProxy, 16 connections", Workload: "ack-16", Metric: CPURequest, Peer: peer, Against: hap, AtMost: 1.15},
		{What: "CPU a request against HAProxy, 256 connections", Workload: "ack-256", Metric: CPURequest, Peer: peer, Against: hap, AtMost: 1.15},
		{What: "median latency against io.Copy, 1 connection", Workload: "ack-1", Metric: P50, Peer: peer, Against: relay, AtMost: .9},
		{What: "median latency against HAProxy, 1 connection", Workload: "ack-1", Metric: P50, Peer: peer, Against: hap, AtMost: 1.35},
		{What: "MB/s of 1 MiB produce against the better of HAProxy and io.Copy", Workload: "produce-4", Metric: Bandwidth, Peer: peer,
			Against: []string{"haproxy", "relay"}, AtLeast: 1},
		{What: "MB/s of 1 MiB fetch against the better of HAProxy and io.Copy", Workload: "fetch-4", Metric: Bandwidth, Peer: peer,
			Against: []string{"haproxy", "relay"}, AtLeast: 1},
		{What: "requests a CPU second against Envoy, 256 connections", Workload: "ack-256", Metric: CPURequest, Peer: peer,
			Against: []string{"envoy"}, AtLeast: 1.2, Inverse: true},
		{What: "requests a CPU second against Kroxylicious, 256 connections", Workload: "ack-256", Metric: CPURequest, Peer: peer,
			Against: []string{"kroxylicious"}, AtLeast: 1.3, Inverse: true},
		{What: "resident memory at 1,000 connections against Kroxylicious", Workload: "idle", Metric: RSS1000, Peer: peer,
			Against: []string{"kroxylicious"}, AtMost: 1. / 6},
		{What: "audit events dropped at 50,000 requests/s", Workload: "ack-50k", Metric: AuditLost, Peer: audited, Never: true},
		{What: "µs that a plugin's decision adds to the median, 1 connection", Workload: "ack-1", Metric: P50, Peer: "ackproxy-plugin",
			Against: []string{"ackproxy-metrics"}, Added: true, AtMost: 150},
		{What: "KiB resident, idle connection", Workload: "idle", Metric: PerConn, Peer: peer, AtMost: 10},
		{What: "descriptors, idle connection", Workload: "idle", Metric: FDsConn, Peer: peer, AtMost: 2},
	}...)
}

// DefaultBudgets are the goals for the default configuration. The arguments are those of Budgets.
func DefaultBudgets(peer, metered, audited string) (all []Budget) {
	hap := []string{"haproxy"}
	for _, w := range []string{"ack-16", "ack-256", "member-1", "member-100"} {
		for _, b := range []Budget{
			{What: "default: requests/s against HAProxy", Metric: Requests, Peer: audited, Against: hap, AtLeast: .8},
			{What: "default: CPU a request against HAProxy", Metric: CPURequest, Peer: audited, Against: hap, AtMost: 1.4},
			{What: "default: requests a CPU second against Kroxylicious", Metric: CPURequest, Peer: audited, Against: []string{"kroxylicious"}, AtLeast: 1, Inverse: true},
			{What: "admin port alone: requests/s against both off", Metric: Requests, Peer: metered, Against: []string{peer}, AtLeast: .9},
		} {
			b.What, b.Workload = w+", "+b.What, w
			all = append(all, b)
		}
	}
	return all
}

// TLSBudgets are the goals for a proxy with TLS connections from clients.
func TLSBudgets(peer string) []Budget {
	against := func(what, workload string, m Metric, atLeast, atMost float64) Budget {
		return Budget{What: what, Workload: workload, Metric: m, Peer: peer, Against: []string{"haproxy-tls"}, AtLeast: atLeast, AtMost: atMost}
	}
	return []Budget{
		against("requests/s against HAProxy, 16 connections", "ack-16", Requests, .95, 0),
		against("requests/s against HAProxy, 256 connections", "ack-256", Requests, 0, 0),
		against("CPU a request against HAProxy, 16 connections", "ack-16", CPURequest, 0, .9),
		against("CPU a request against HAProxy, 256 connections", "ack-256", CPURequest, 0, 0),
		against("MB/s of 1 MiB produce against HAProxy", "produce-4", Bandwidth, 1, 0),
		against("MB/s of 1 MiB fetch against HAProxy", "fetch-4", Bandwidth, 1, 0),
		against("CPU a MB of 1 MiB produce against HAProxy", "produce-4", CPUMegabyte, 0, .85),
		against("CPU a MB of 1 MiB fetch against HAProxy", "fetch-4", CPUMegabyte, 0, .85),
		{What: "KiB resident, idle connection", Workload: "idle", Metric: PerConn, Peer: peer, AtMost: 45},
	}
}

// KafkaBudgets are the goals with a real broker and real clients.
func KafkaBudgets() []Budget {
	var all []Budget
	for _, p := range []string{"ackproxy", "ackproxy-audit"} {
		all = append(all, Budget{What: "records/s through " + p + " against direct", Workload: "kafka-throughput", Metric: Records, Peer: p,
			Against: []string{"direct"}, AtLeast: .95},
			Budget{What: "records/s through " + p + " against the better of HAProxy and io.Copy", Workload: "kafka-throughput", Metric: Records, Peer: p,
				Against: []string{"haproxy", "relay"}, AtLeast: .95})
	}
	return all
}

// DLQBudgets are the goals for the dead-letter policy. peer has the policy, and without does not.
func DLQBudgets(peer, without string) []Budget {
	return []Budget{{What: "records/s with dead letters against without a policy, 1 % rejected", Workload: "rejects-1", Metric: Records, Peer: peer,
		Against: []string{without}, AtLeast: .9}}
}

// Judge returns the ratio of each round, and whether the median meets the budget. It returns nil if one of the
// contenders was not measured.
func (b Budget) Judge(r *Report) (ratios []float64, met bool) {
	ratios = r.Figures(b.Peer, b.Workload, b.Metric)
	if b.Never && len(ratios) > 0 {
		return ratios, slices.Max(ratios) == 0
	}
	if len(b.Against) > 0 {
		against := b.best(r)
		if against == nil {
			return nil, false
		}
		switch {
		case b.Added:
			ratios = differences(ratios, against)
		case b.Inverse:
			ratios = stats.Ratios(against, ratios)
		default:
			ratios = stats.Ratios(ratios, against)
		}
	}
	m := stats.Median(ratios)
	return ratios, len(ratios) > 0 && (b.AtLeast == 0 || m >= b.AtLeast) && (b.AtMost == 0 || m <= b.AtMost)
}

// Precise reports whether the 95 % interval of a ratio is within ±10 %. It is also true if there is no ratio.
func (b Budget) Precise(r *Report) bool {
	ratios, _ := b.Judge(r)
	return len(b.Against) == 0 || len(ratios) == 0 || stats.Interval(ratios) <= 10
}

// differences returns a - b for each round that both have.
func differences(a, b []float64) (all []float64) {
	for i := range min(len(a), len(b)) {
		all = append(all, a[i]-b[i])
	}
	return all
}

// best returns the figures of the contender in Against with the better median.
func (b Budget) best(r *Report) (xs []float64) {
	for _, p := range b.Against {
		if ys := r.Figures(p, cmp.Or(b.Baseline, b.Workload), b.Metric); len(ys) > 0 &&
			(xs == nil || float64(b.Metric.Better())*(stats.Median(ys)-stats.Median(xs)) > 0) {
			xs = ys
		}
	}
	return xs
}

// BudgetTable writes how the run compares with the budgets, and how many of them were not measured.
func (r *Report) BudgetTable(w io.Writer, all []Budget) {
	unmeasured := 0
	rows := [][]string{{"budget", "wanted", "", "measured", "95 % interval", "rounds", ""}}
	for _, b := range all {
		wanted := "-"
		switch {
		case b.AtLeast != 0:
			wanted = fmt.Sprintf("≥ %.2f", b.AtLeast)
		case b.Never:
			wanted = "0, always"
		case b.AtMost != 0:
			wanted = fmt.Sprintf("≤ %.2f", b.AtMost)
		}
		ratios, met := b.Judge(r)
		if len(ratios) == 0 {
			unmeasured++
			continue
		}
		verdict := map[bool]string{true: "  met", false: "  MISSED"}[met]
		if wanted == "-" {
			verdict = ""
		}
		if !b.Precise(r) {
			verdict += "  IMPRECISE"
		}
		figure, interval := stats.Median(ratios), "-"
		if b.Never {
			figure = slices.Max(ratios)
		} else if percent := stats.Interval(ratios); percent >= 0 {
			interval = fmt.Sprintf("±%.0f%%", percent)
		}
		rows = append(rows, []string{b.What, wanted, "", number(figure, 2), interval, fmt.Sprint(len(ratios)), verdict})
	}
	write(w, rows)
	if unmeasured > 0 {
		fmt.Fprintf(w, "  %d more were not measured\n", unmeasured)
	}
}
