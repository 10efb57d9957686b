// Package paired measures latency on real Kafka. In each round, all routes to the broker send the same request, in random
// order. Comparing routes within a round removes the drift of the machine. Start with Run.
package paired

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/e2e/kafka"
)

const user = "bench"

// Options configure a run.
type Options struct {
	Parts   []string
	Program string // ackproxy
	Old     string // another ackproxy; may be empty
	Rounds  int
	Pause   time.Duration
	Dir     string // for temporary files
	Out     io.Writer
}

var parts = map[string]func(*rig) error{
	"single":  (*rig).measureSingleRecords,
	"batches": (*rig).measureBatches,
	"pause":   (*rig).measureRejectAfterPause,
}

// Validate checks the options that a user chooses.
func (o *Options) Validate() error {
	for _, part := range o.Parts {
		if parts[part] == nil {
			return fmt.Errorf("-parts %s: choose from single, batches and pause", part)
		}
	}
	if o.Rounds < rejectEvery {
		return fmt.Errorf("-rounds must be at least %d", rejectEvery)
	}
	return nil
}

// rig is the broker, and the processes and connections of the current measurement.
type rig struct {
	Options
	ctx      context.Context
	cluster  *kafka.Cluster
	producer *kgo.Client
	names    int
	cleanups []func()
}

// Run boots a broker, and prints a table for each part.
func Run(ctx context.Context, options Options) (err error) {
	if err := os.Setenv("_JAVA_OPTIONS", "-Xms1g -Xmx1g"); err != nil {
		return err
	}
	r := &rig{Options: options, ctx: ctx}
	r.cluster, err = kafka.Boot(ctx, kafka.Options{
		Version: kafka.Versions[0], Nodes: 1, Users: user, Patience: time.Minute,
		Properties: "super.users=User:ANONYMOUS;User:" + user + "\nshare.coordinator.append.linger.ms=0",
	})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, r.cluster.Close()) }()

	r.producer, err = r.cluster.NewClient(kgo.ProducerBatchCompression(kgo.NoCompression()))
	if err != nil {
		return err
	}
	defer r.producer.Close()

	for _, part := range options.Parts {
		err := parts[part](r)
		r.cleanUp()
		if err != nil {
			return fmt.Errorf("%s: %w", part, err)
		}
	}
	return nil
}

func (r *rig) addCleanup(cleanup func()) { r.cleanups = append(r.cleanups, cleanup) }

func (r *rig) cleanUp() {
	for _, cleanup := range slices.Backward(r.cleanups) {
		cleanup()
	}
	r.cleanups = nil
}

func (r *rig) newName(prefix string) string {
	r.names++
	return fmt.Sprint(prefix, "-", r.names)
}

// takeTurns visits all routes in each round. The samples of the first warmUp rounds are discarded.
func (r *rig) takeTurns(routes []*route, warmUp, rounds int, visit func(rt *route, round int) error) error {
	for round := range warmUp + rounds {
		for _, i := range rand.Perm(len(routes)) {
			if round == warmUp {
				clear(routes[i].samples)
			}
			if err := errors.Join(visit(routes[i], round), r.ctx.Err()); err != nil {
				return fmt.Errorf("%s: %w", routes[i].name, err)
			}
		}
	}
	return nil
}

func milliseconds(d time.Duration) float64 { return d.Seconds() * 1000 }
