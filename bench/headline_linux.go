package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/ackproxy/ackproxy/bench/internal/frames"
	"github.com/ackproxy/ackproxy/bench/internal/peer"
	"github.com/ackproxy/ackproxy/bench/internal/proc"
	"github.com/ackproxy/ackproxy/bench/internal/report"
	"github.com/ackproxy/ackproxy/e2e/kafka"
)

const headlineUsage = `Measure the default configuration in one run of about 15 minutes: with a queue that keeps up, with a Java member's requests and the policy dlq,
with a real broker, beside HAProxy and Kroxylicious, with large answers, with Produce and Fetch, beside a flood, and as a sidecar. Run "go run ./bench install" first.

  go run ./bench headline
  go run ./bench headline -variant old=/tmp/ackproxy-old -json headline.json
  go run ./bench headline -parts queue -rates 200`

const (
	usualParts = "queue,dlq,kafka,saturated,large,plain,flood,sidecar"
	allParts   = usualParts + ",members"
)

// headline is the state of headlineCommand.
type headline struct {
	bench
	parts []string
	rates []int // of the part queue, in records a second
}

func (h *headline) parse(args []string) error {
	f := newFlags(headlineUsage)
	f.Var(&h.variants, "variant", "a further ackproxy, `NAME=COMMAND`, measured with an audit file and with dlq; may be repeated")
	f.IntVar(&h.rounds, "rounds", 8, "how often everything is measured at least")
	f.DurationVar(&h.extend, "extend", 5*time.Minute, extendUsage)
	f.DurationVar(&h.window, "window", 300*time.Millisecond, "how long one measurement takes")
	f.DurationVar(&h.peerWarm, "warm", 30*time.Second, "load before Kroxylicious and the sidecar are measured; Kafka gets twice as much")
	f.IntVar(&h.conns, "members", 10_000, "members to compare with 1,000; fewer where the descriptor limit demands it")
	parts := f.String("parts", usualParts, "what is measured, comma-separated: "+allParts)
	rates := f.String("rates", "20,200,2000", "records a second in the part queue, comma-separated")
	h.reportFlags(f)
	if err := parse(f, args, 0); err != nil {
		return err
	}
	if h.rounds < 1 || h.window <= 0 || h.conns < 1 {
		return misuse{errors.New("-rounds, -window and -members must be above 0")}
	}
	for text := range strings.SplitSeq(*rates, ",") {
		rate, err := strconv.Atoi(text)
		if err != nil || rate < 1 {
			return misuse{fmt.Errorf("-rates: %q is no number above 0", text)}
		}
		h.rates = append(h.rates, rate)
	}
	h.parts = strings.Split(*parts, ",")
	for _, part := range h.parts {
		if !slices.Contains(strings.Split(allParts, ","), part) {
			return misuse{fmt.Errorf("no part is called %q; there are %s", part, allParts)}
		}
	}
	h.warm, h.peersOptions.peers, h.setups = 100*time.Millisecond, "haproxy,ackproxy-audit", []peer.Setup{peer.Audit}
	if !h.skips("saturated") || !h.skips("plain") {
		h.peersOptions.peers += ",kroxylicious"
	}
	if !h.skips("plain") {
		h.peersOptions.peers += ",haproxy-tls,kroxylicious-tls,ackproxy-audit-tls"
	}
	if !h.skips("flood") || !h.skips("queue") {
		h.peersOptions.peers += "," + peer.DirectName
	}
	if !h.skips("dlq") || !h.skips("kafka") {
		h.peersOptions.peers += ",ackproxy-dlq"
		h.setups = append(h.setups, peer.DLQ)
	}
	return nil
}

func headlineCommand(ctx context.Context, args []string) error {
	h := &headline{}
	h.running, h.say, h.random = map[string]*peer.Running{}, newProgress(), rand.New(rand.NewPCG(1, 0))
	if err := h.parse(args); err != nil {
		return err
	}
	if err := h.enter(ctx); err != nil {
		return err
	}
	defer os.RemoveAll(h.dir)
	defer h.stop()
	if err := h.start(ctx, append([]string{"headline"}, args...)); err != nil {
		return err
	}
	var forKafka time.Duration // the part of -extend that is kept for the real broker
	if !h.skips("kafka") {
		forKafka = h.extend / 5
	}
	trials := h.trials(ctx)
	err := errors.Join(h.warmUp(ctx, trials), h.repeat(trials, h.rounds, h.extend-forKafka), h.realBroker(ctx, forKafka))
	h.budgets = append(h.budgets, lossRows(h.report)...)
	return errors.Join(err, h.finish()) // a part that has failed does not cost the results of the others
}

func (h *headline) skips(part string) bool { return !slices.Contains(h.parts, part) }

// builds returns the contenders for the variants in a setup.
func (h *headline) builds(setup peer.Setup) (names []string) {
	for _, v := range h.variants {
		names = append(names, v[0]+setup.Suffix())
	}
	return names
}

// needed returns the contenders that were found, and that one of the rows compares.
func (h *headline) needed(rows []report.Budget) []*peer.Peer {
	return slices.DeleteFunc(slices.Clone(h.peers), func(p *peer.Peer) bool { return !compares(rows, p.Name) })
}

// trials returns the chosen parts that use the broker stand-in.
func (h *headline) trials(ctx context.Context) (all []*trial) {
	for _, l := range h.loads() {
		if h.skips(l.part) {
			continue
		}
		at := slices.IndexFunc(workloads(), func(w workload) bool { return w.name == l.workload })
		t := h.newTrial(ctx, workloads()[at], h.needed(l.rows))
		t.budgets = l.rows
		all = append(all, t)
	}
	if !h.skips("members") {
		all = append(all, h.manyMembers(ctx))
	}
	return all
}

// manyMembers sends the same number of requests from few members and from many. HAProxy shows what the connections
// alone cost.
func (h *headline) manyMembers(ctx context.Context) *trial {
	members := func(name string, n int) workload {
		w := workload{name: name, title: fmt.Sprintf("%d members with a connection each, 20,000 requests/s in all", n),
			kind: frames.Member1, conns: n, rate: 20_000, lines: 2}
		h.report.Workloads = append(h.report.Workloads, w.describe())
		return w
	}
	few, many := members("members-few", 1000), members("members-many", min(h.conns, affordable()))
	growth := func(name string) report.Budget {
		return report.Budget{What: fmt.Sprintf("%s: CPU a request, %d members against %d", name, many.conns, few.conns),
			Workload: many.name, Baseline: few.name, Metric: report.CPURequest, Peer: name, Against: name}
	}
	rows := []report.Budget{growth(audited), growth("haproxy")}
	return &trial{workload: many, peers: h.needed(rows), budgets: rows, measure: func(name string, round int) error {
		return errors.Join(h.measure(ctx, name, few, round), h.measure(ctx, name, many, round), awaitClosed(ctx, h.running[name]))
	}}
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
