// Package crash kills ackproxy at random moments while every record is rejected and dead-lettered. Then it looks for
// losses: a record whose Reject the broker accepted must be in the dead-letter topic, byte for byte. Last, a
// redrive that is killed as well must return each of these records once.
package crash

import (
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"path/filepath"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/e2e/deadletter"
	"github.com/ackproxy/ackproxy/e2e/deadletter/outage"
	"github.com/ackproxy/ackproxy/e2e/gateway"
	"github.com/ackproxy/ackproxy/policy/dlq"
)

const (
	source     = "orders"
	letters    = "dlq." + source
	group      = "crash"
	partitions = 3
	// limit is the group's delivery limit. After so many kills, the broker may drop a record that was never rejected.
	limit = 10
	// backlog is the minimum number of records that wait to be rejected.
	backlog = 500
	// budget is how long a dead letter may take before it goes to the spool.
	budget = 100 * time.Millisecond
	// longest is the latest moment for a kill, counted from the first dead letter of a run.
	longest = 250 * time.Millisecond
)

// Options say what to run.
type Options struct {
	Broker   Broker
	Dir      string // directory for its files; the caller keeps it
	Runs     int
	Seed     uint64
	Progress io.Writer // nil: no progress
}

// Report is the result.
type Report struct {
	Runs       int
	Rejects    int // offsets whose Reject the broker accepted
	Letters    int // records in the dead-letter topic
	Unknown    int // further offsets whose Reject reached the broker but got no answer
	Lost       int // rejected (with or without an answer) but without a dead letter; or, at the end, neither rejected nor delivered up to the limit
	Altered    int // dead letters with other bytes, or without the id
	Duplicates int // dead letters with the id of an earlier one
	Spooled    int // dead letters that were in the spool when the program ended at least once
	Wrong      []string

	RedriveKills int
	Returned     int // records that the redrive wrote
	NotOnce      int // records with a dead letter that it returned never, or several times
}

// String returns the report in one line.
func (r Report) String() string {
	return fmt.Sprintf("runs=%d rejects=%d dead_letters=%d lost=%d altered=%d duplicates=%d redrive_kills=%d returned=%d not_once=%d",
		r.Runs, r.Rejects, r.Letters, r.Lost, r.Altered, r.Duplicates, r.RedriveKills, r.Returned, r.NotOnce)
}

// OK reports whether the run is a success.
func (r Report) OK() bool { return r.Rejects > 0 && r.Lost == 0 && r.Altered == 0 && len(r.Wrong) == 0 }

// run is the state of one call of Run.
type run struct {
	Options
	rng    *rand.Rand
	ledger *ledger
	proxy  *gateway.Gateway
}

// Run kills the program o.Runs times, then lets it handle the remaining records, and compares the topics.
func Run(ctx context.Context, o Options) (Report, error) {
	r := &run{Options: o, rng: rand.New(rand.NewPCG(o.Seed, 0)), ledger: newLedger()}
	o.Broker.Watch(r.ledger)
	if err := o.Broker.Prepare(ctx); err != nil {
		return Report{}, err
	}
	direct, err := kgo.NewClient(kgo.SeedBrokers(o.Broker.Addrs()...), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	if err != nil {
		return Report{}, err
	}
	defer direct.Close()
	p := &producer{client: direct, ledger: r.ledger, rng: rand.New(rand.NewPCG(o.Seed, 1))}
	if err := p.fill(ctx); err != nil {
		return Report{}, err
	}
	bootstrap := strings.Join(o.Broker.Addrs(), ",")
	args, err := deadletter.Configure(o.Dir, bootstrap, "", map[string]any{"stand_down": "never", "budget": budget.String()})
	if err != nil {
		return Report{}, err
	}
	if r.proxy, err = gateway.Start(ctx, gateway.Options{Upstream: bootstrap, Brokers: brokers, Dir: o.Dir, Args: append(args, "--log-level", "warn")}); err != nil {
		return Report{}, err
	}
	defer r.proxy.Kill()
	m, err := join(r.proxy.Bootstrap())
	if err != nil {
		return Report{}, err
	}
	defer m.leave()
	report, err := r.crashes(ctx, p)
	if err != nil {
		return report, err
	}
	if err := r.rest(ctx, p); err != nil {
		return report, err
	}
	letters, err := deadletter.Read(ctx, bootstrap, letters)
	if err != nil {
		return report, err
	}
	r.ledger.compare(letters, &report)
	err = r.redrive(ctx, bootstrap, &report)
	return report, err
}

// crashes kills the program and starts it, again and again.
func (r *run) crashes(ctx context.Context, p *producer) (Report, error) {
	var report Report
	for before := 0; report.Runs < r.Runs; {
		if err := r.until(ctx, time.Minute, "a Reject", func(context.Context) bool { return r.ledger.rejected() > before }); err != nil {
			return report, fmt.Errorf("run %d: %w", report.Runs+1, err)
		}
		time.Sleep(time.Duration(r.rng.Int64N(int64(longest))))
		if err := r.proxy.Kill(); err != nil {
			return report, err
		}
		_, spooled, err := outage.Spooled(dlq.SpoolDir(filepath.Join(r.Dir, "state"), "dlq"))
		if err != nil {
			return report, err
		}
		report.Spooled += min(spooled, 1)
		report.Runs++
		if r.Progress != nil && (report.Runs%10 == 0 || report.Runs == r.Runs) {
			fmt.Fprintf(r.Progress, "%d of %d kills, %d rejected\n", report.Runs, r.Runs, r.ledger.rejected())
		}
		if err := p.fill(ctx); err != nil {
			return report, err
		}
		before = r.ledger.rejected()
		if err := r.proxy.Restart(ctx); err != nil {
			return report, err
		}
	}
	return report, nil
}

// rest lets the program handle all remaining records and empty its spool.
func (r *run) rest(ctx context.Context, p *producer) error {
	if err := r.until(ctx, 3*time.Minute, "all records to be settled", func(context.Context) bool { return r.ledger.open() == 0 }); err != nil {
		return fmt.Errorf("%d of %d records are not settled, such as %s: %w", r.ledger.open(), p.made, r.ledger.unsettled(5), err)
	}
	if err := r.until(ctx, time.Minute, "an empty spool", func(ctx context.Context) bool {
		empty, err := outage.SpoolEmpty(ctx, r.proxy)
		return err == nil && empty
	}); err != nil {
		return err
	}
	return r.proxy.Stop()
}

// until waits for a condition. It fails if the program ends.
func (r *run) until(ctx context.Context, most time.Duration, what string, ok func(context.Context) bool) error {
	ctx, cancel := context.WithTimeout(ctx, most)
	defer cancel()
	if err := r.proxy.Until(ctx, what, ok); err != nil {
		return fmt.Errorf("%w\n%s", err, r.proxy.Logs(20))
	}
	return nil
}
