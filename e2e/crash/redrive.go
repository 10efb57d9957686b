package crash

import (
	"context"
	"fmt"
	"os/exec"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/e2e/deadletter"
	"github.com/ackproxy/ackproxy/e2e/gateway"
)

// latestKill is the latest moment for killing a redrive, counted from its start.
const latestKill = 2 * time.Second

// redrive returns the dead letters with a program that it kills at random moments, and then looks at what came back.
func (r *run) redrive(ctx context.Context, bootstrap string, report *Report) error {
	program, err := gateway.Program()
	if err != nil {
		return err
	}
	for kills, done := r.Runs/3, false; !done; {
		limit, rate := 5*time.Minute, 0
		if report.RedriveKills < kills { // the rate leaves work for each of the runs
			limit, rate = time.Duration(r.rng.Int64N(int64(latestKill))), report.Rejects/kills+1
		}
		one, cancel := context.WithTimeout(ctx, limit)
		cmd := exec.CommandContext(one, program, "dlq", "redrive", "--bootstrap", bootstrap, "--topic", letters, "--rate", strconv.Itoa(rate))
		if rate == 0 { // this run has to end by itself, so its stacks are wanted if it does not
			cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGQUIT) }
		}
		out, err := cmd.CombinedOutput()
		killed := one.Err() != nil && rate > 0
		cancel()
		if done = err == nil; !done && !killed {
			return fmt.Errorf("redrive: %w\n%s", err, out)
		} else if !done {
			report.RedriveKills++
		}
	}
	// A run with other flags must find everything returned.
	out, err := exec.CommandContext(ctx, program, "dlq", "redrive", "--bootstrap", bootstrap, "--topic", letters, "--filter", "group="+group).CombinedOutput()
	if err != nil {
		return fmt.Errorf("redrive with a filter: %w\n%s", err, out)
	}
	all, err := deadletter.Read(ctx, bootstrap, source)
	r.ledger.compareReturned(all, report)
	return err
}

// compareReturned checks that each record with a dead letter is in the source topic once more, unchanged.
func (l *ledger) compareReturned(all []*kgo.Record, r *Report) {
	l.mu.Lock()
	defer l.mu.Unlock()
	copies := map[place]int{}
	for _, back := range all {
		id, is := deadletter.Header(back, "ackproxy.dlq.id")
		if !is {
			continue
		}
		offset, err := strconv.ParseInt(id[strings.LastIndexByte(id, '/')+1:], 10, 64)
		p := place{back.Partition, offset}
		if f := l.all[p]; err != nil || f == nil || f.record == nil || same(f.record, back) != nil {
			r.wrong("the returned record %s is not the original", id)
		}
		copies[p]++
		r.Returned++
	}
	for p, f := range l.all {
		if copies[p] != min(f.letters, 1) {
			r.NotOnce++
			r.wrong("%v has %d letters, and was returned %d times", p, f.letters, copies[p])
		}
	}
}
