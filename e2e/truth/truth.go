// Package truth shows that the audit log is right about every record. Share consumers of three libraries accept,
// release and reject records, freeze and are killed, while leaders move and brokers and proxies restart. A seed chooses
// the settings (plan.go). At the end, the package compares the logs' statement about each record with the consumers'
// ledgers, the topics, and the records that the brokers still deliver (check.go).
package truth

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/e2e/gateway"
	"github.com/ackproxy/ackproxy/e2e/kafka"
	"github.com/ackproxy/ackproxy/internal/inspect/story"
	"github.com/ackproxy/ackproxy/internal/testkit"
)

// Options say how to run the test.
type Options struct {
	Cluster  *kafka.Cluster
	Name     string // name of the topic and of the group
	Dir      string // directory for files
	Records  int    // number of records, rounded up to a multiple of 50, and at least 50 for each round
	Rounds   int    // in each round, a broker or the proxy restarts, and a member is disturbed
	Seed     uint64
	Progress io.Writer // nil: no progress
}

// Result is the result.
type Result struct {
	Records  int
	Agree    int
	Unknown  int // a kill cut off an answer or a line of the log, and the log says so
	Assumed  int // the statement fails with the assumed delivery limit that it names, and holds with the true one
	Disagree int
	Wrong    []string // the first records that disagree
	Detail   string

	sample map[place]story.State // state of some records according to the log
	unseen []place               // records whose deliveries all went to a killed proxy
}

// String returns the result in one line.
func (r *Result) String() string {
	return fmt.Sprintf("records=%d agree=%d unknown=%d assumed=%d disagree=%d", r.Records, r.Agree, r.Unknown, r.Assumed, r.Disagree)
}

// A log that says "unknown" about every record is never wrong. So these are the highest shares of the records, in percent.
const (
	maxUnknown = 3
	maxAssumed = 2
)

// OK reports whether the log is right, and says something certain about nearly all records.
func (r *Result) OK() bool {
	if r.Unknown*100 > r.Records*maxUnknown || r.Assumed*100 > r.Records*maxAssumed {
		return false
	}
	return r.Disagree == 0 && r.Agree > 0 && r.Agree+r.Unknown+r.Assumed == r.Records
}

const (
	partitions = 5
	once       = 10 * partitions // number of records that are produced together
	burst      = 3 * time.Second // time in which a round's records are produced
	patience   = 3 * time.Minute // limit for a group to continue
)

// run is the state of one call of Run.
type run struct {
	Options
	rng          *rand.Rand
	topicID      string
	plan         plan
	proxies      []*gateway.Gateway
	files        []string // their logs, with shifted clocks
	producer     *kgo.Client
	transactions int
	resetAt      time.Time
	kills        []time.Time // of proxies with enough members to use up the delivery limit
	members      []*member
	made         int // number of records so far
}

// Run runs the test. An error means that the test itself failed. Faults of the log are in the result.
func Run(ctx context.Context, o Options) (*Result, error) {
	r := &run{Options: o, rng: rand.New(rand.NewPCG(o.Seed, 0))}
	r.plan = newPlan(o.Seed, r.rng)
	err := r.prepare(ctx)
	if r.producer != nil {
		defer r.producer.Close()
	}
	if err == nil {
		err = r.join(ctx)
	}
	if err == nil {
		err = r.load(ctx)
	}
	if err != nil {
		return nil, errors.Join(err, r.leave(), r.endProxies((*gateway.Gateway).Kill))
	}
	if err := r.endProxies((*gateway.Gateway).Stop); err != nil { // writes the last lines
		return nil, err
	}
	seen, err := r.observe(ctx)
	if err != nil {
		return nil, err
	}
	result, err := r.judge(seen)
	if err != nil {
		return nil, err
	}
	return result, r.explain(ctx, result)
}

// load disturbs the system while the members consume. It returns when they have left. Some records are still open then.
func (r *run) load(ctx context.Context) error {
	part := max(once, r.Records/(r.Rounds+4)/once*once)
	if err := r.operate(ctx, part); err != nil {
		return err
	}
	for round := range r.Rounds {
		var what string
		if err := r.whileProducing(ctx, part, func() (err error) {
			what, err = r.disturb(ctx, r.plan.firstFault+round)
			return err
		}); err != nil {
			return fmt.Errorf("%s: %w", what, err)
		}
		lag, err := r.below(ctx, int64(part))
		if err != nil {
			return fmt.Errorf("after %s: %w", what, err)
		}
		if r.Progress != nil {
			fmt.Fprintf(r.Progress, "%s round %d of %d: %s; %d of %d records are open\n", time.Now().Format(time.TimeOnly), round+1, r.Rounds, what, lag, r.made)
		}
	}
	return r.whileProducing(ctx, max(once, r.Records-r.made), r.leave)
}

// operate starts the traffic, and does what operators do on an ordinary day. The group catches up after each step: a
// proxy learns of a reset only when the records come again.
func (r *run) operate(ctx context.Context, records int) error {
	ctx, cancel := context.WithTimeout(ctx, 3*patience)
	defer cancel()
	for _, step := range []func(context.Context) error{context.Context.Err, r.administer, r.moveLeaders} {
		if err := r.whileProducing(ctx, records, func() error { return step(ctx) }); err != nil {
			return err
		}
		if _, err := r.below(ctx, once); err != nil {
			return err
		}
	}
	return nil
}

// whileProducing calls do while records are produced.
func (r *run) whileProducing(ctx context.Context, records int, do func() error) error {
	done := make(chan error)
	go func() { done <- do() }()
	err := r.produce(ctx, records)
	return errors.Join(err, <-done)
}

// below waits until the group has at most this many records left.
func (r *run) below(ctx context.Context, most int64) (lag int64, err error) {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	err = testkit.Until(ctx, fmt.Sprintf("all but %d records to be settled", most), func(ctx context.Context) bool {
		now, err := r.Cluster.ShareLag(ctx, r.Name, r.Name, partitions)
		if err == nil {
			lag = now
		}
		return err == nil && now <= most
	})
	if err != nil {
		err = fmt.Errorf("%w: %d are left; %s", err, lag, strings.TrimSpace(r.proxies[0].Logs(20)))
	}
	return lag, err
}
