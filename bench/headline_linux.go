package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/ackproxy/ackproxy/bench/internal/frames"
	"github.com/ackproxy/ackproxy/bench/internal/peer"
	"github.com/ackproxy/ackproxy/bench/internal/proc"
	"github.com/ackproxy/ackproxy/bench/internal/report"
	"github.com/ackproxy/ackproxy/e2e/kafka"
)

const headlineUsage = `Measure the default configuration in one run of about 10 minutes: beside HAProxy and Kroxylicious, with many members,
with a real broker, and as a sidecar with the Kafka sink. Run "go run ./bench install" first.

  go run ./bench headline
  go run ./bench headline -variant old=/tmp/ackproxy-old -json headline.json`

// headline is the state of headlineCommand.
type headline struct {
	kafkaRun
	parts []string
}

func (h *headline) parse(args []string) error {
	f := newFlags(headlineUsage)
	f.Var(&h.variants, "variant", "a further ackproxy, `NAME=COMMAND`, measured with an audit file; may be repeated")
	f.IntVar(&h.rounds, "rounds", 12, "how often everything is measured at least")
	f.DurationVar(&h.extend, "extend", time.Minute, extendUsage)
	f.DurationVar(&h.window, "window", 500*time.Millisecond, "how long one measurement takes")
	f.DurationVar(&h.peerWarm, "warm", 30*time.Second, "load before Kroxylicious, Kafka and the sidecar are measured")
	f.IntVar(&h.conns, "members", 10_000, "members to compare with 1,000; fewer where the descriptor limit demands it")
	const allParts = "saturated,members,kafka,sidecar"
	parts := f.String("parts", allParts, "what is measured, comma-separated")
	h.reportFlags(f)
	if err := parse(f, args, 0); err != nil {
		return err
	}
	if h.rounds < 1 || h.window <= 0 || h.conns < 1 {
		return misuse{errors.New("-rounds, -window and -members must be above 0")}
	}
	h.parts = strings.Split(*parts, ",")
	for _, part := range h.parts {
		if !slices.Contains(strings.Split(allParts, ","), part) {
			return misuse{fmt.Errorf("no part is called %q; there are %s", part, allParts)}
		}
	}
	h.peersOptions.peers, h.peersOptions.warm = "haproxy,kroxylicious,ackproxy,ackproxy-metrics,ackproxy-audit,ackproxy-dlq", 100*time.Millisecond
	return nil
}

func headlineCommand(ctx context.Context, args []string) error {
	h := &headline{}
	h.budgets = report.DefaultBudgets("ackproxy", "ackproxy-metrics", "ackproxy-audit")
	h.setups = []peer.Setup{peer.Audit, peer.DLQ}
	h.running, h.say, h.random = map[string]*peer.Running{}, newProgress(), rand.New(rand.NewPCG(1, 0))
	if err := h.parse(args); err != nil {
		return err
	}
	if err := h.enter(ctx); err != nil {
		return err
	}
	defer os.RemoveAll(h.dir)
	defer h.stop()
	if err := h.bench.start(ctx, append([]string{"headline"}, args...)); err != nil {
		return err
	}
	err := errors.Join(h.saturated(ctx), h.manyMembers(ctx), h.realBroker(ctx))
	h.finding(nil)
	h.countLosses()
	h.report.Seconds = time.Since(h.report.Started).Seconds()
	h.say.done()
	return errors.Join(err, h.tell(h.budgets)) // a part that has failed does not cost the results of the others
}

func (h *headline) skips(part string) bool { return !slices.Contains(h.parts, part) }

// named returns those of the contenders that were found.
func (h *headline) named(names ...string) []*peer.Peer {
	return slices.DeleteFunc(slices.Clone(h.peers), func(p *peer.Peer) bool { return !slices.Contains(names, p.Name) })
}

// saturated measures how many requests each contender can forward.
func (h *headline) saturated(ctx context.Context) error {
	if h.skips("saturated") {
		return nil
	}
	chosen, _, err := choose("ack-16,ack-256,member-*")
	if err := errors.Join(err, h.warmUp(ctx, chosen)); err != nil {
		return err
	}
	others := []string{"ackproxy"}
	for _, v := range h.variants {
		others = append(others, v[0]+peer.Audit.Suffix(), v[0]+peer.DLQ.Suffix())
	}
	for _, w := range chosen {
		w.count = false
		h.report.Workloads = append(h.report.Workloads, w.describe())
		for _, name := range others {
			for _, m := range []report.Metric{report.Requests, report.CPURequest} {
				h.budgets = append(h.budgets, report.Budget{What: fmt.Sprintf("%s, %s: %s against HAProxy", w.name, name, m.Head()),
					Workload: w.name, Metric: m, Peer: name, Against: []string{"haproxy"}})
			}
		}
		peers := w.takes(h.peers)
		if err := h.repeat(w.name, peers, h.budgets, func(r *peer.Running) error { return h.bench.measure(ctx, r, w) }); err != nil {
			return err
		}
	}
	return nil
}

// manyMembers sends the same number of requests from few members and from many. HAProxy shows what the connections
// alone cost.
func (h *headline) manyMembers(ctx context.Context) error {
	if h.skips("members") {
		return nil
	}
	members := func(name string, n int) workload {
		w := workload{name: name, title: fmt.Sprintf("%d members with a connection each, 20,000 requests/s in all", n),
			kind: frames.Member1, conns: n, depth: 1, rate: 20_000}
		h.report.Workloads = append(h.report.Workloads, w.describe())
		return w
	}
	few, many := members("members-few", 1000), members("members-many", min(h.conns, affordable(2)))
	goal := func(name string, atMost float64) report.Budget {
		return report.Budget{What: fmt.Sprintf("%s: CPU a request, %d members against %d", name, many.conns, few.conns),
			Workload: many.name, Baseline: few.name, Metric: report.CPURequest, Peer: name, Against: []string{name}, AtMost: atMost}
	}
	h.budgets = append(h.budgets, goal("ackproxy-audit", 1.3), goal("haproxy", 0))
	return h.repeat(many.name, h.named("ackproxy-audit", "haproxy"), h.budgets, func(r *peer.Running) error {
		return errors.Join(h.bench.measure(ctx, r, few), h.bench.measure(ctx, r, many), awaitClosed(ctx, r))
	})
}

// awaitClosed waits until a contender has closed its connections, which would disturb the next measurement.
func awaitClosed(ctx context.Context, r *peer.Running) error {
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	for {
		if n, err := proc.Descriptors(r.PID); err != nil || n < 500 {
			return err
		}
		if err := kafka.Sleep(ctx, 50*time.Millisecond); err != nil {
			return fmt.Errorf("%s keeps its connections open: %w", r.Name, err)
		}
	}
}

// countLosses reports the work that a proxy has left out, because that makes it look faster.
func (h *bench) countLosses() {
	for _, c := range h.report.Cells {
		sum := func(m report.Metric) (n float64) {
			for _, x := range c.Figures[m] {
				n += x
			}
			return n
		}
		if len(c.Figures[report.AuditLines]) == 0 {
			continue
		}
		text := fmt.Sprintf("%s, %s: %.0f audit events written, %.0f lost, %.0f intents failed", c.Peer, c.Workload,
			sum(report.AuditLines), sum(report.AuditLost), sum(report.NoIntent))
		if sum(report.AuditLost)+sum(report.NoIntent) > 0 {
			text = "WARNING: " + text
		}
		h.report.Findings = append(h.report.Findings, text)
	}
}
