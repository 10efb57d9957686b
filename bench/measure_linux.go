package main

import (
	"context"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/ackproxy/ackproxy/bench/internal/load"
	"github.com/ackproxy/ackproxy/bench/internal/peer"
	"github.com/ackproxy/ackproxy/bench/internal/proc"
	"github.com/ackproxy/ackproxy/bench/internal/report"
	"github.com/ackproxy/ackproxy/e2e/gateway"
)

// run makes all measurements.
func (b *bench) run(ctx context.Context, chosen []workload, idle bool) error {
	for _, w := range chosen {
		b.report.Workloads = append(b.report.Workloads, w.describe())
	}
	if err := b.warmUp(ctx, chosen); err != nil {
		return err
	}
	for _, w := range chosen {
		peers := w.takes(b.peers)
		b.budgets = append(b.budgets, ratios(w, peers)...)
		if err := b.repeat(w.name, peers, b.budgets, func(r *peer.Running) error { return b.measure(ctx, r, w) }); err != nil {
			return err
		}
	}
	if idle {
		b.idle(ctx)
	}
	b.finding(chosen)
	b.countLosses()
	b.report.Seconds = time.Since(b.report.Started).Seconds()
	b.say.done()
	return ctx.Err()
}

// repeat lets the contenders take turns in random order. It adds rounds until the ratios of the workload are precise,
// or the time for that is over.
func (b *bench) repeat(name string, peers []*peer.Peer, budgets []report.Budget, measure func(*peer.Running) error) error {
	imprecise := func(goal report.Budget) bool { return goal.Workload == name && !goal.Precise(b.report) }
	var end time.Time
	for round := 1; round <= b.rounds || time.Now().Before(end) && slices.ContainsFunc(budgets, imprecise); round++ {
		for _, at := range b.random.Perm(len(peers)) {
			b.say.now("%s, round %d: %s", name, round, peers[at].Name)
			if err := measure(b.running[peers[at].Name]); err != nil {
				return err
			}
		}
		if round == b.rounds {
			end = time.Now().Add(b.extend)
		}
	}
	return nil
}

// spec returns the load for a workload and a contender.
func (b *bench) spec(r *peer.Running, w workload) load.Spec {
	s := load.Spec{Addr: r.Addr, TLS: r.TLS, Kind: w.kind, ShareVersion: r.ShareVersion, Conns: w.conns, Depth: w.depth, Rate: w.rate, Warm: b.warm,
		Run: b.window, AtLeast: 10, Watch: map[string]int{"broker": b.broker.PID()}}
	if r.PID != 0 {
		s.Watch["proxy"] = r.PID
	}
	return s
}

// measure adds one measurement to the report. After a contender has failed with a workload, it is not measured with it
// again. measure returns an error only if ctx ends.
func (b *bench) measure(ctx context.Context, r *peer.Running, w workload) error {
	cell := b.report.Cell(r.Name, w.name)
	if len(cell.Errors) > 0 {
		return ctx.Err()
	}
	var err error
	if w.dlq && r.Setup == peer.DLQ && len(cell.Figures) == 0 {
		err = b.checkRecordsKept(ctx, r)
	}
	var lostBefore [3]float64
	if err == nil {
		lostBefore, err = auditEvents(ctx, r)
	}
	var decidedBefore float64
	if err == nil && r.Setup == peer.DLQ {
		decidedBefore, err = decisions(ctx, r)
	}
	busyBefore, oursBefore := proc.Busy(), b.ours(r)
	start := time.Now()
	var got load.Result
	if err == nil {
		got, err = generate(ctx, b.spec(r, w), nil)
	}
	all := time.Since(start).Seconds()
	if err == nil && r.PID != 0 {
		b.others = append(b.others, max(0, (proc.Busy()-busyBefore-(b.ours(r)-oursBefore)).Seconds()/all))
	}
	figures := figuresOf(got, w, r.PID != 0)
	if err == nil && r.Audited {
		err = addAudit(ctx, r, lostBefore, figures)
	}
	if err == nil && r.Setup == peer.DLQ {
		err = checkDecided(ctx, r, decidedBefore, got.Requests)
	}
	if err == nil && r.PID != 0 {
		var kib float64
		kib, err = proc.RSS(r.PID)
		figures[report.RSS] = kib / 1024
	}
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if err != nil {
		cell.Errors = append(cell.Errors, err.Error())
		b.say.loud("FAILED: %s with %s: %v\n%s", r.Name, w.name, err, r.Logs())
		return nil
	}
	cell.Add(figures)
	return nil
}

// ours returns the CPU time of all processes of the benchmark except the load generator. That one has ended by then,
// and counts as a child of this program.
func (b *bench) ours(r *peer.Running) time.Duration {
	sum := proc.SelfAndChildren()
	for _, pid := range []int{b.broker.PID(), r.PID} {
		if pid != 0 {
			d, _ := proc.CPU(pid)
			sum += d
		}
	}
	return sum
}

func figuresOf(r load.Result, w workload, proxied bool) map[report.Metric]float64 {
	us := func(d time.Duration) float64 { return float64(d) / 1e3 }
	n, mb := float64(r.Requests), float64(r.BytesIn+r.BytesOut)/1e6
	f := map[report.Metric]float64{report.Requests: n / r.Seconds, report.P50: us(r.P50), report.P99: us(r.P99), report.P999: us(r.P999),
		report.Bandwidth: mb / r.Seconds, report.CPULoad: r.CPU[proc.Self] / r.Seconds * 100, report.CPUBroker: r.CPU["broker"] / r.Seconds * 100}
	if proxied {
		cpu := r.CPU["proxy"]
		f[report.CPUProxy], f[report.CPURequest], f[report.CPUMegabyte] = cpu/r.Seconds*100, cpu*1e6/n, cpu*1e3/mb
	}
	return f
}

// warmUp sends each workload to the contenders that need it.
func (b *bench) warmUp(ctx context.Context, chosen []workload) error {
	for _, p := range b.peers {
		if p.Warm == 0 {
			continue
		}
		d := min(p.Warm, b.peerWarm)
		if d < p.Warm {
			b.report.Findings = append(b.report.Findings, fmt.Sprintf("%s had %v of load before the first round; it gets better up to %v", p.Name, d, p.Warm))
		}
		for _, w := range chosen {
			b.say.now("warming up %s, %v", p.Name, d)
			s := b.spec(b.running[p.Name], workload{kind: w.kind, conns: min(w.conns, 256), depth: 1})
			s.Run = d / time.Duration(len(chosen))
			if _, err := generate(ctx, s, nil); ctx.Err() != nil {
				return err // other errors will occur again in the rounds, and are reported there
			}
		}
	}
	return nil
}

// addAudit adds how many audit events were written and lost since before. It then empties the audit log, which would
// otherwise grow to gigabytes.
func addAudit(ctx context.Context, r *peer.Running, before [3]float64, figures map[report.Metric]float64) error {
	after, err := auditEvents(ctx, r)
	if err != nil {
		return err
	}
	figures[report.AuditLines], figures[report.AuditLost] = after[0]-before[0], after[1]-before[1]
	figures[report.NoIntent] = after[2] - before[2]
	if err := os.Truncate(r.Audit, 0); !os.IsNotExist(err) { // a Kafka sink has no file
		return err
	}
	return nil
}

// auditEvents returns how many audit events a contender has written and dropped, and how many intents have failed. It
// waits until the sinks have all lines. Without an audit log, all are 0.
func auditEvents(ctx context.Context, r *peer.Running) (events [3]float64, err error) {
	if !r.Audited {
		return events, nil
	}
	for end, pause := time.Now().Add(10*time.Second), 20*time.Millisecond; ; pause = time.Second {
		m, err := gateway.Sums(ctx, r.Admin)
		if err != nil {
			return events, err
		}
		waiting := m["ackproxy_audit_queue_bytes"] + m["ackproxy_audit_backlog_bytes"]
		if waiting == 0 {
			return [3]float64{m[`ackproxy_audit_events_total{result="written"}`], m[`ackproxy_audit_events_total{result="dropped"}`],
				m["ackproxy_audit_intent_failures_total"]}, nil
		}
		if time.Now().After(end) {
			return events, fmt.Errorf("%v bytes wait for the audit log", waiting)
		}
		time.Sleep(pause) // each look at the metrics costs the proxy as much CPU time as many requests
	}
}
