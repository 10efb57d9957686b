package main

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/ackproxy/ackproxy/bench/internal/frames"
	"github.com/ackproxy/ackproxy/bench/internal/load"
	"github.com/ackproxy/ackproxy/bench/internal/peer"
	"github.com/ackproxy/ackproxy/bench/internal/proc"
	"github.com/ackproxy/ackproxy/bench/internal/report"
)

// run makes all measurements.
func (b *bench) run(ctx context.Context, chosen []workload, idle bool) error {
	var trials []*trial
	for _, w := range chosen {
		t := b.newTrial(ctx, w, w.takes(b.peers))
		t.budgets = ratios(w, t.peers)
		trials = append(trials, t)
	}
	if err := b.warmUp(ctx, trials); err != nil {
		return err
	}
	if err := b.repeat(trials, b.rounds, b.extend); err != nil {
		return err
	}
	if idle {
		b.idle(ctx)
	}
	return ctx.Err()
}

// newTrial adds a workload of the load generator to the report.
func (b *bench) newTrial(ctx context.Context, w workload, peers []*peer.Peer) *trial {
	b.report.Workloads = append(b.report.Workloads, w.describe())
	return &trial{workload: w, peers: peers, measure: func(name string, round int) error { return b.measure(ctx, name, w, round) }}
}

// spec returns the load for a workload and a contender.
func (b *bench) spec(r *peer.Running, w workload) load.Spec {
	s := load.Spec{Addr: r.Addr, TLS: r.TLS, Kind: w.kind, ShareVersion: r.ShareVersion, FirstRequest: r.NextRequest, Conns: w.conns, Depth: 1, Rate: w.rate, Warm: b.warm,
		Run: b.window, AtLeast: 10, Watch: map[string]int{"broker": b.broker.PID(), "proxy": r.PID}}
	if w.flood > 0 { // a flood outruns the audit log, and so is too fast until the proxy's buffers are full
		s.Warm = max(s.Warm, 500*time.Millisecond)
	}
	return s
}

// measure adds one measurement to the report. A contender that fails is not measured with that workload again. It is
// started anew, so that its state cannot spoil the other workloads. measure returns an error only if ctx ends.
func (b *bench) measure(ctx context.Context, name string, w workload, round int) error {
	r, cell := b.running[name], b.report.Cell(name, w.name)
	if len(cell.Errors) > 0 {
		return ctx.Err()
	}
	var figures map[report.Metric]float64
	var err error
	if r.Setup == peer.DLQ && len(cell.Rounds) == 0 {
		err = b.checkRecordsKept(ctx, r)
	}
	if err == nil {
		figures, err = b.measureOnce(ctx, r, w)
	}
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if err == nil {
		cell.Add(round, figures)
		return nil
	}
	b.failed(r, w.name, err)
	_ = r.Stop() // it may have ended by itself
	again, err := r.Start(ctx, b.dir, r.Upstream)
	if err != nil { // its other workloads will fail, too
		b.say.loud("%s was not started again: %v", name, err)
		return ctx.Err()
	}
	b.running[name] = again
	return b.warmUpOne(ctx, again)
}

// failed reports the failure of a contender with a workload.
func (b *bench) failed(r *peer.Running, workload string, err error) {
	cell := b.report.Cell(r.Name, workload)
	cell.Errors = append(cell.Errors, err.Error())
	b.say.loud("FAILED: %s with %s: %v\n%s", r.Name, workload, err, r.Logs())
}

// leastCPU is far less CPU time than any proxy needs for a request, in seconds.
const leastCPU = 0.1e-6

// measureOnce runs the load, and checks that the proxy has done all of its work.
func (b *bench) measureOnce(ctx context.Context, r *peer.Running, w workload) (map[report.Metric]float64, error) {
	auditBefore, err1 := awaitAudit(ctx, r, 0)
	decidedBefore, err2 := decisions(ctx, r)
	lettersBefore, err3 := deadLetters(ctx, r)
	if err := errors.Join(err1, err2, err3); err != nil {
		return nil, err
	}
	busyBefore, oursBefore, start := proc.Busy(), b.ours(r), time.Now()
	spec := b.spec(r, w)
	awaitFlood := startFlood(ctx, spec, w.flood)
	got, err := generate(ctx, spec, nil)
	flooded, floodErr := awaitFlood()
	if err := errors.Join(err, floodErr); err != nil {
		return nil, err
	}
	r.NextRequest = got.NextRequest
	if r.Name != peer.DirectName && got.CPU["proxy"] < leastCPU*float64(got.Requests) {
		return nil, errors.New("its process has used no CPU time, so another one does the work (a script must start the proxy with exec)")
	}
	foreign := proc.Busy() - busyBefore - (b.ours(r) - oursBefore)
	b.others = append(b.others, max(0, foreign.Seconds()/time.Since(start).Seconds()))
	figures := figuresOf(got)
	return figures, errors.Join(addAudit(ctx, r, auditBefore, float64(got.Answered*w.lines+flooded), figures),
		checkDecided(ctx, r, decidedBefore, got.Answered), checkLetters(ctx, r, lettersBefore+float64(got.Answered*w.rejects)))
}

// startFlood starts one more client beside a load, with so many ShareAcknowledge requests in flight. await returns how
// many were answered.
func startFlood(ctx context.Context, beside load.Spec, inFlight int) (await func() (uint64, error)) {
	if inFlight == 0 {
		return func() (uint64, error) { return 0, nil }
	}
	const longer = 300 * time.Millisecond // the other load may begin later
	spec := load.Spec{Addr: beside.Addr, TLS: beside.TLS, Kind: frames.Ack, ShareVersion: beside.ShareVersion, FirstMember: beside.Conns,
		Conns: 1, Depth: inFlight, Run: beside.Warm + beside.Run + longer}
	var got load.Result
	var err error
	var flood sync.WaitGroup
	flood.Go(func() { got, err = generate(ctx, spec, nil) })
	return func() (uint64, error) {
		flood.Wait()
		return got.Answered, err
	}
}

// ours returns the CPU time of all processes of the benchmark except the load generator. That one has ended by then,
// and counts as a child of this program.
func (b *bench) ours(r *peer.Running) time.Duration {
	sum := proc.SelfAndChildren()
	for _, pid := range []int{b.broker.PID(), r.PID} {
		d, _ := proc.CPU(pid)
		sum += d
	}
	return sum
}

func figuresOf(r load.Result) map[report.Metric]float64 {
	us := func(d time.Duration) float64 { return float64(d) / 1e3 }
	percent := func(process string) float64 { return r.CPU[process] / r.Seconds * 100 }
	n, mb := float64(r.Requests), float64(r.BytesIn+r.BytesOut)/1e6
	return map[report.Metric]float64{report.Requests: n / r.Seconds, report.Bandwidth: mb / r.Seconds, report.P50: us(r.P50), report.P99: us(r.P99),
		report.CPURequest: r.CPU["proxy"] * 1e6 / n, report.CPUProxy: percent("proxy"), report.CPULoad: percent(proc.Self), report.CPUBroker: percent("broker")}
}

// warmUp sends their workloads to the contenders that need it.
func (b *bench) warmUp(ctx context.Context, trials []*trial) error {
	b.warmLoads = map[string][]workload{}
	for _, t := range trials {
		for _, p := range t.peers {
			if p.Warm > 0 {
				b.warmLoads[p.Name] = append(b.warmLoads[p.Name], t.workload)
			}
		}
	}
	for name := range b.warmLoads {
		r := b.running[name]
		if b.peerWarm < r.Warm {
			b.report.Findings = append(b.report.Findings, fmt.Sprintf("%s had %v of load before the first round; it gets better up to %v", name, b.peerWarm, r.Warm))
		}
		if err := b.warmUpOne(ctx, r); err != nil {
			return err
		}
	}
	return nil
}

func (b *bench) warmUpOne(ctx context.Context, r *peer.Running) error {
	loads := b.warmLoads[r.Name]
	for _, w := range loads {
		b.say.now("warming up %s with %s", r.Name, w.name)
		s := b.spec(r, w)
		s.Run = min(r.Warm, b.peerWarm) / time.Duration(len(loads))
		_, _ = generate(ctx, s, nil) // an error will occur again in the rounds, and is reported there
	}
	return ctx.Err()
}
