package tryout

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/ackproxy/ackproxy/policy/chaos"
)

// Options configure a test.
type Options struct {
	Scenario *chaos.Scenario
	Command  []string  // may contain {bootstrap}, {topic} and {group}
	Upstream []string  // Kafka brokers; empty means an embedded broker
	Output   io.Writer // receives the output of the consumer; may be nil
}

// trial is one test.
type trial struct {
	Options
	stage    *stage
	book     *book
	consumer *consumer
	settled  time.Time // when the group had settled everything; zero if never
	ended    string    // why the test ended before that
}

// patience is how long a consumer may take until its first fetch. Some have to be compiled first.
const patience = 3 * time.Minute

// Run tests a consumer and stops it. An error means that the test could not run.
func Run(ctx context.Context, o Options) (r *Result, err error) {
	t := &trial{Options: o, book: newBook(o.Scenario.Traffic)}
	lines := new(bytes.Buffer)
	if t.stage, err = newStage(ctx, o, t.book, lines); err != nil {
		return nil, errors.Join(err, t.stage.close())
	}
	if t.consumer, err = start(t.command(), o.Output, t.book); err == nil {
		t.watch(ctx)
		t.consumer.end()
	}
	if err = errors.Join(err, t.stage.close()); err != nil {
		return nil, err
	}
	if ctx.Err() != nil {
		return nil, fmt.Errorf("interrupted: %w", context.Cause(ctx))
	}
	return t.judge(lines.Bytes()), nil
}

// command returns the command with its placeholders filled in.
func (t *trial) command() []string {
	fill := strings.NewReplacer("{bootstrap}", t.stage.server.Addr(), "{topic}", t.Scenario.Traffic.Topic, "{group}", t.Scenario.Traffic.Group)
	var all []string
	for _, arg := range t.Command {
		all = append(all, fill.Replace(arg))
	}
	return all
}

// watch waits until the consumer is done, has stopped, or takes too long.
func (t *trial) watch(ctx context.Context) {
	tick := time.NewTicker(50 * time.Millisecond)
	defer tick.Stop()
	began, expect, gone := time.Now(), &t.Scenario.Expect, t.consumer.gone
	for {
		done := t.through(ctx)
		now := time.Now()
		first, progress, fault := t.book.times()
		switch {
		case done:
			t.settled = progress
			t.drain(ctx)
			return
		case gone == nil:
			t.ended = "the consumer stopped: " + t.consumer.status()
		case first.IsZero() && now.Sub(began) > patience:
			t.ended = fmt.Sprintf("the consumer fetched nothing within %s; it must consume the topic %s from {bootstrap}", patience, t.Scenario.Traffic.Topic)
		case !first.IsZero() && now.Sub(progress) > expect.Stall:
			t.ended = fmt.Sprintf("the consumer settled nothing for %s", expect.Stall)
		case !fault.IsZero() && now.Sub(fault) > expect.Recovered:
			t.ended = fmt.Sprintf("some records are not settled %s after the last fault", expect.Recovered)
		}
		if t.ended != "" {
			return
		}
		select {
		case <-tick.C:
		case <-gone:
			gone = nil // check once more for its last acknowledgements
		case <-ctx.Done():
			return
		}
	}
}

// through asks the broker whether the group has settled every record. The broker may not know the group yet.
func (t *trial) through(ctx context.Context) bool {
	described, err := t.stage.admin.DescribeShareGroupOffsets(ctx, t.Scenario.Traffic.Group)
	if err != nil {
		return false
	}
	at := described[t.Scenario.Traffic.Group].Offsets[t.Scenario.Traffic.Topic]
	for p, end := range t.stage.ends {
		if at[p].StartOffset < end {
			return false
		}
	}
	return len(t.stage.ends) > 0
}

// drain waits until the consumer has printed the keys of its last records, if it prints any.
func (t *trial) drain(ctx context.Context) {
	const quiet = 3 * time.Second // maximum time without a new key
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	for last, seen := time.Now(), 0; ; {
		printed := t.book.printed()
		if printed > seen {
			last, seen = time.Now(), printed
		}
		if printed == 0 || printed >= t.Scenario.Traffic.Records || time.Since(last) > quiet {
			return
		}
		select {
		case <-tick.C:
		case <-t.consumer.gone:
			return
		case <-ctx.Done():
			return
		}
	}
}
