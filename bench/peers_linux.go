package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"

	"github.com/ackproxy/ackproxy/bench/internal/epoll"
	"github.com/ackproxy/ackproxy/bench/internal/peer"
	"github.com/ackproxy/ackproxy/bench/internal/proc"
	"github.com/ackproxy/ackproxy/bench/internal/report"
	"github.com/ackproxy/ackproxy/e2e/kafka"
	"github.com/ackproxy/ackproxy/internal/testkit"
)

const peersUsage = `Measure ackproxy beside other proxies, interleaved, in one run.

  go run ./bench -peers haproxy -variant old=/tmp/ackproxy-old -variant new=/tmp/ackproxy-new -workloads 'java-24,member-*'
  go run ./bench -peers haproxy,ackproxy -workloads ack-1,ack-16 -with off -variant 'one=env GOMAXPROCS=1 bin/ackproxy'
  go run ./bench -peers haproxy-tls,ackproxy-tls -workloads ack-16,fetch-4

Further commands, each with its own -h: headline, install, dlq, kill, sni.`

const extendUsage = "how long rounds are added, in all, for ratios whose 95 % interval is wider than ±10 %"

// peersOptions are the flags of a run.
type peersOptions struct {
	peers, workloads string
	variants         variants
	setups           []peer.Setup // of each variant
	securesVariants  bool         // their clients use TLS
	rounds, conns    int
	window, warm     time.Duration
	extend           time.Duration // time for further rounds
	format           string
	jsonFile         string
	ackproxy, dir    string
	seed             uint64
	peerWarm         time.Duration // longest warm-up for each contender
}

// reportFlags adds the flags that all commands with a report have.
func (o *peersOptions) reportFlags(f *flag.FlagSet) {
	f.StringVar(&o.format, "o", "text", "what is printed: text or json")
	f.StringVar(&o.jsonFile, "json", "", "write the report to `FILE`")
	f.StringVar(&o.ackproxy, "ackproxy", "", "the proxy's program (default: built from this checkout)")
}

func (o *peersOptions) parse(args []string) error {
	f := newFlags(peersUsage)
	f.StringVar(&o.peers, "peers", "haproxy,ackproxy,ackproxy-audit,ackproxy-dlq", "contenders, comma-separated: "+strings.Join(peerNames, ", "))
	f.StringVar(&o.workloads, "workloads", "", "workloads, comma-separated, a trailing * for all that begin so (default all)")
	f.Var(&o.variants, "variant", "a further ackproxy, `NAME=COMMAND`, with TLS if other contenders have it; may be repeated")
	with := f.String("with", "audit", "the setups of each variant, comma-separated: off, metrics, audit; loads with dlq have their own")
	f.IntVar(&o.rounds, "rounds", 6, "how often everything is measured at least")
	f.DurationVar(&o.extend, "extend", time.Minute, extendUsage)
	f.IntVar(&o.conns, "idle-conns", 9000, "idle connections, fewer where the descriptor limit demands it")
	f.DurationVar(&o.window, "window", time.Second, "how long one measurement takes")
	f.DurationVar(&o.warm, "warm", 300*time.Millisecond, "load before each measurement")
	o.reportFlags(f)
	f.StringVar(&o.dir, "dir", "", "where the peers' files and audit logs go (default: a temporary directory)")
	f.Uint64Var(&o.seed, "seed", 1, "of the order of contenders in each round")
	if err := parse(f, args, 0); err != nil {
		return err
	}
	for name := range strings.SplitSeq(*with, ",") {
		setup, known := setups[name]
		if !known {
			return misuse{fmt.Errorf("-with %s: off, metrics or audit", name)}
		}
		o.setups = append(o.setups, setup)
	}
	o.securesVariants = strings.Contains(o.peers, "-tls")
	o.peerWarm = 30 * time.Second
	if o.rounds < 1 || o.window <= 0 {
		return misuse{errors.New("-rounds and -window must be above 0")}
	}
	return nil
}

// variants are additional variants of ackproxy, with name and command.
type variants [][2]string

func (v *variants) String() string { return "" }

// Set reads NAME=COMMAND.
func (v *variants) Set(s string) error {
	name, command, ok := strings.Cut(s, "=")
	if !ok || name == "" || command == "" || strings.ContainsAny(name, ", ") {
		return errors.New("NAME=COMMAND is wanted")
	}
	*v = append(*v, [2]string{name, command})
	return nil
}

// bench is the state of a run.
type bench struct {
	peersOptions
	report    *report.Report
	budgets   []report.Budget // the ratios that the run is for
	broker    *kafka.Process
	cluster   *kafka.Cluster // the real broker; nil: the stand-in is used
	letters   *kfake.Cluster // the cluster of the policy dlq; nil: not needed so far
	ports     []int          // ports of the broker, one for each contender, so that each has the whole range of outgoing ports
	peers     []*peer.Peer
	running   map[string]*peer.Running
	warmLoads map[string][]workload // by contender: what it gets before it is measured
	random    *rand.Rand
	say       *progress
	others    []float64 // processors used by other processes, during each measurement
}

func peersCommand(ctx context.Context, args []string) error {
	b := &bench{running: map[string]*peer.Running{}, say: newProgress()}
	if err := b.parse(args); err != nil {
		return err
	}
	chosen, idle, err := choose(b.workloads)
	if err != nil {
		return err
	}
	if !idle && !slices.ContainsFunc(chosen, func(w workload) bool { return !w.dlq }) {
		b.setups = nil
	}
	if slices.ContainsFunc(chosen, func(w workload) bool { return w.dlq }) {
		b.setups = append(b.setups, peer.DLQ)
	}
	b.random = rand.New(rand.NewPCG(b.seed, 0))
	return b.withPeers(ctx, args, func() error {
		if err := b.run(ctx, chosen, idle); err != nil {
			return err
		}
		return b.finish()
	})
}

// withPeers starts the broker and the proxies, calls measure, and cleans up.
func (b *bench) withPeers(ctx context.Context, args []string, measure func() error) error {
	if err := b.enter(ctx); err != nil {
		return err
	}
	defer os.RemoveAll(b.dir)
	defer b.stop()
	if err := b.start(ctx, args); err != nil {
		return err
	}
	return measure()
}

// enter builds the proxy, and enters a network namespace. It also creates the directory for the run, which the caller
// must remove.
func (b *bench) enter(ctx context.Context) error {
	const dirVariable, binVariable = "BENCH_DIR", "BENCH_PROGRAM"
	if fenced() {
		b.dir, b.ackproxy = os.Getenv(dirVariable), os.Getenv(binVariable)
		return loopbackUp()
	}
	var err error
	if b.dir, err = os.MkdirTemp(b.dir, "ackproxy-bench-"); err != nil {
		return err
	}
	if strings.Contains(b.peersOptions.peers, "ackproxy") {
		if err := b.build(ctx); err != nil {
			return errors.Join(err, os.RemoveAll(b.dir))
		}
	}
	if err := errors.Join(os.Setenv(dirVariable, b.dir), os.Setenv(binVariable, b.ackproxy)); err != nil {
		return err
	}
	b.say.loud("no network namespace, the machine's own network is used: %v", fence()) // fence returns only if it fails
	return nil
}

// build builds the proxy, unless the user has named a program.
func (b *bench) build(ctx context.Context) (err error) {
	if b.ackproxy == "" {
		b.say.loud("building ackproxy (-ackproxy takes a built one)")
		b.ackproxy, err = peer.BuildAckproxy(ctx, b.dir)
	}
	return err
}

func (b *bench) newReport(mode string, command []string) *report.Report {
	return &report.Report{Format: report.Format, Mode: mode, Started: time.Now(), Command: command, Commit: commit(), Go: runtime.Version(),
		Machine: proc.ReadMachine(runtime.NumCPU()), Namespace: fenced(), Rounds: b.rounds}
}

// start finds the contenders, and starts the broker and each of them.
func (b *bench) start(ctx context.Context, args []string) error {
	if err := epoll.RaiseDescriptorLimit(); err != nil {
		return err
	}
	b.report = b.newReport("peers", args)
	if err := b.find(ctx); err != nil {
		return err
	}
	if err := b.startBroker(ctx); err != nil {
		return err
	}
	for i, p := range b.peers {
		b.say.now("starting %s", p.Name)
		r, err := p.Start(ctx, b.dir, b.ports[i])
		if err != nil {
			return err
		}
		b.running[p.Name] = r
	}
	return nil
}

// startBroker starts the broker stand-in.
func (b *bench) startBroker(ctx context.Context) error {
	base, err := testkit.ReservePorts(len(b.peers))
	if err != nil {
		return err
	}
	for i := range b.peers {
		b.ports = append(b.ports, base+i)
	}
	b.broker, err = startBroker(ctx, b.dir, b.ports)
	return err
}

func (b *bench) stop() {
	for _, r := range b.running {
		if err := r.Stop(); err != nil {
			b.say.loud("%s: %v", r.Name, err)
		}
	}
	if b.letters != nil {
		b.letters.Close()
		b.letters = nil
	}
	if b.broker != nil {
		_ = b.broker.Kill()
	}
}
