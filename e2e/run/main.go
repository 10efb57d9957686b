// Command run repeats an end-to-end test for longer than "go test" does. Its last line is the result. The exit status is
// 1 if anything is wrong.
//
//	go run ./e2e/run crash -runs 1000
//	go run ./e2e/run crash -runs 100 -broker kafka
//	go run ./e2e/run incidents -seed 7 -broker kafka
//	go run ./e2e/run restart -runs 20
//	go run ./e2e/run truth -records 50000
//	go run ./e2e/run withhold -seconds 600
//
// These fields of the results need an explanation:
//   - withhold: withheld counts single records. Clients sent some of them again, so redelivered is lower. resets counts
//     broken share sessions.
//   - restart: gap_ms is the median of the longest time that a member was without records.
//   - truth: for unknown records, the audit events themselves must show a reason. assumed counts statements that name
//     an assumed delivery limit as their condition, fail because the group has another, and hold with the true one. A
//     run fails if more than 3 % of its records are unknown, or more than 2 % assumed.
//   - incidents: each scenario is judged from the files and from the audit topic. records counts those that --records
//     must list. If a busy machine makes a member late against the plan, that scenario is disturbed, and the run is
//     repeated with a longer lock.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/mattn/go-isatty"

	"github.com/ackproxy/ackproxy/e2e/crash"
	"github.com/ackproxy/ackproxy/e2e/incidents"
	"github.com/ackproxy/ackproxy/e2e/kafka"
	"github.com/ackproxy/ackproxy/e2e/restart"
	"github.com/ackproxy/ackproxy/e2e/truth"
	"github.com/ackproxy/ackproxy/e2e/withhold"
)

var (
	seed    = flag.Uint64("seed", uint64(time.Now().UnixNano()), "of everything random")
	runs    = flag.Int("runs", 20, "crash, restart: how often ackproxy is killed, or restarted by SIGTERM")
	broker  = flag.String("broker", "kfake", "crash, incidents: kfake, the embedded broker, or kafka, a real one")
	kills   = flag.Int("kills", -1, "restart: how often by SIGKILL; -1: as often")
	rate    = flag.Int("rate", 200, "restart: records a second")
	records = flag.Int("records", 50000, "truth: how many records are consumed")
	rounds  = flag.Int("rounds", 16, "truth: how often a broker or the proxy restarts")
	seconds = flag.Int("seconds", 600, "withhold: how long acknowledgements are withheld")
)

// result is what a test has found.
type result interface {
	fmt.Stringer
	OK() bool
}

// tests has the tests by name. Each one keeps its files in dir. details are printed before the result.
var tests = map[string]func(ctx context.Context, dir string) (r result, details []string, err error){
	"crash": crashes, "incidents": staged, "restart": restarts, "truth": truths, "withhold": withholds,
}

func main() {
	if len(os.Args) < 2 || tests[os.Args[1]] == nil {
		fmt.Fprintln(os.Stderr, "run: write crash, incidents, restart, truth or withhold, and then the flags")
		os.Exit(2)
	}
	_ = flag.CommandLine.Parse(os.Args[2:]) // ends the program if it fails
	ctx, cancel := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer cancel()
	if err := run(ctx, os.Args[1]); err != nil {
		fmt.Fprintf(os.Stderr, "%s: %v\n", os.Args[1], err)
		os.Exit(1)
	}
}

func run(ctx context.Context, name string) error {
	dir, err := os.MkdirTemp("", name+"-")
	if err != nil {
		return err
	}
	r, details, err := tests[name](ctx, dir)
	if err != nil {
		return fmt.Errorf("seed %d: %w; files are kept in %s", *seed, err, dir)
	}
	for _, d := range details {
		fmt.Fprintln(os.Stderr, d)
	}
	fmt.Println(r)
	if !r.OK() {
		return fmt.Errorf("seed %d; files are kept in %s", *seed, dir)
	}
	return os.RemoveAll(dir)
}

func crashes(ctx context.Context, dir string) (_ result, details []string, err error) {
	o := crash.Options{Dir: dir, Runs: *runs, Seed: *seed, Progress: os.Stderr}
	switch *broker {
	case "kfake":
		o.Broker, err = crash.NewFake(0.1)
	case "kafka":
		var c *kafka.Cluster
		if c, err = kafka.Boot(ctx, kafka.Options{Version: kafka.Versions[0], Nodes: 1}); err == nil {
			defer c.Close()
			o.Broker, err = crash.NewReal(c)
		}
	default:
		err = fmt.Errorf("-broker %s: write kfake or kafka", *broker)
	}
	if err != nil {
		return nil, nil, err
	}
	r, err := crash.Run(ctx, o)
	details = append(r.Wrong, fmt.Sprintf("%d further Rejects reached the broker without an answer; letters waited in the spool at %d of the kills", r.Unknown, r.Spooled))
	return r, details, errors.Join(err, o.Broker.Close())
}

func staged(ctx context.Context, dir string) (result, []string, error) {
	r, err := incidents.RunPatiently(ctx, dir, *seed, func() (*kafka.Cluster, error) {
		switch *broker {
		case "kfake":
			return nil, nil
		case "kafka":
			return kafka.Boot(ctx, kafka.Options{Version: kafka.Versions[0], Nodes: 1})
		}
		return nil, fmt.Errorf("-broker %s: write kfake or kafka", *broker)
	})
	if err != nil {
		return nil, nil, err
	}
	return r, append(r.Problems(), r.Disturbed...), nil
}

func restarts(ctx context.Context, dir string) (result, []string, error) {
	if *kills < 0 {
		*kills = *runs
	}
	c, err := kafka.Boot(ctx, restart.Brokers)
	if err != nil {
		return nil, nil, err
	}
	defer c.Close()
	r, err := restart.Run(ctx, restart.Options{Cluster: c, Dir: dir, Runs: *runs, Kills: *kills, Rate: *rate, Seed: *seed, Progress: os.Stderr})
	return r, nil, err
}

func truths(ctx context.Context, dir string) (result, []string, error) {
	c, err := kafka.Boot(ctx, kafka.Options{Version: kafka.Versions[0], Nodes: 3})
	if err != nil {
		return nil, nil, err
	}
	defer c.Close()
	r, err := truth.Run(ctx, truth.Options{Cluster: c, Name: "truth", Dir: dir, Records: *records, Rounds: *rounds, Seed: *seed, Progress: os.Stderr})
	if err != nil {
		return nil, nil, err
	}
	return r, append(r.Wrong, r.Detail), nil
}

func withholds(ctx context.Context, dir string) (result, []string, error) {
	c, err := kafka.Boot(ctx, kafka.Options{Version: kafka.Versions[0], Nodes: 1})
	if err != nil {
		return nil, nil, err
	}
	defer c.Close()
	o := withhold.Options{Cluster: c, Name: "withhold", Dir: dir, Time: time.Duration(*seconds) * time.Second, Stay: 15 * time.Second, Seed: *seed}
	if isatty.IsTerminal(os.Stderr.Fd()) {
		o.Progress = os.Stderr
	}
	r, err := withhold.Run(ctx, o)
	if err != nil {
		return nil, nil, err
	}
	return r, append(r.Wrong, r.Detail), nil
}
