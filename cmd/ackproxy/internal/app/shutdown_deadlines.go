package app

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/app/stock"
	"github.com/ackproxy/ackproxy/internal/settings"
	"github.com/ackproxy/ackproxy/policy/dlq"
)

// shutdownDeadlines divides drain.grace_period among the steps of a stop. Each step has its own end, so that one that
// hangs leaves time for the later ones. Without a grace period, all are zero.
type shutdownDeadlines struct {
	connections, deadLetters, policies, auditEvents time.Time
}

const (
	maxShutdownStep    = time.Second // between two of the shutdown deadlines, and from the last one to the kill
	flushPollInterval  = 50 * time.Millisecond
	slowFlushThreshold = 1500 * time.Millisecond // shorter than the 2 s that Kubernetes gives every container
)

// lastSpoolRetry is for a spool that was backing off while its cluster recovered. It is short, because consumers wait
// for the restart.
const lastSpoolRetry = 3 * time.Second

func newShutdownDeadlines(signalled time.Time, grace time.Duration) shutdownDeadlines {
	if grace == 0 {
		return shutdownDeadlines{}
	}
	kill := signalled.Add(grace)
	step := min(grace/10, maxShutdownStep)
	return shutdownDeadlines{
		connections: kill.Add(-4 * step),
		deadLetters: kill.Add(-3 * step),
		policies:    kill.Add(-2 * step),
		auditEvents: kill.Add(-step),
	}
}

// withShutdownDeadline returns a context that ends at one of the shutdown deadlines, unless that is zero.
func (a *App) withShutdownDeadline(ctx context.Context, end time.Time) (context.Context, context.CancelFunc) {
	if end.IsZero() {
		return context.WithCancel(ctx)
	}
	return context.WithDeadlineCause(ctx, end,
		fmt.Errorf("the grace period of %s is ending", settings.FormatDuration(a.config.Drain.GracePeriod)))
}

// flushPolicies gives the policies the rest of the grace period for the dead letters in their spools. Without one, the
// spools get only lastSpoolRetry, and the dead letters that are not saved yet get the time that they need.
func (a *App) flushPolicies(ctx context.Context) {
	if a.deadlines.deadLetters.IsZero() {
		retrying, cancel := context.WithTimeout(ctx, lastSpoolRetry)
		defer cancel()
		for _, p := range a.dlqPolicies {
			if builtin, ok := p.(*dlq.Policy); ok {
				builtin.Finish()
			}
		}
		waitWhile(retrying, func() bool { return slices.ContainsFunc(a.dlqPolicies, hasDeliverableDeadLetters) })
		return
	}

	ctx, cancel := a.withShutdownDeadline(ctx, a.deadlines.deadLetters)
	defer cancel()

	flushed := make(chan struct{})
	go func() {
		defer close(flushed)
		a.runOnAllDLQPolicies(ctx, stock.DLQ.Flush)
	}()

	// Refused dead letters are retried last. But the topic of the other dead letters may be down for good, so the retry
	// waits for only half of the time.
	first, endFirst := context.WithTimeout(ctx, time.Until(a.deadlines.deadLetters)/2)
	defer endFirst()

	select {
	case <-flushed:
	case <-first.Done():
	}

	if slices.ContainsFunc(a.dlqPolicies, hasRefusedDeadLetters) {
		a.awaitAuditEventsSent(first)
		a.runOnAllDLQPolicies(ctx, stock.DLQ.RetryRefused)
	}
	<-flushed
}

// awaitAuditEventsSent returns when no event waits for a sink, or ctx ends. The logs stay open, because they must name
// the dead letters that arrive.
func (a *App) awaitAuditEventsSent(ctx context.Context) {
	waitWhile(ctx, func() bool { return slices.ContainsFunc(a.allLogs, runningLog.HasWaitingEvents) })
}

func waitWhile(ctx context.Context, pending func() bool) {
	done := make(chan struct{})
	go func() { // a log or spool whose disk hangs does not respond
		defer close(done)
		for ctx.Err() == nil && pending() {
			time.Sleep(flushPollInterval)
		}
	}()
	select {
	case <-done:
	case <-ctx.Done():
	}
}

func (a *App) runOnAllDLQPolicies(ctx context.Context, step func(stock.DLQ, context.Context)) {
	var wg sync.WaitGroup
	for _, p := range a.dlqPolicies {
		wg.Go(func() { step(p, ctx) })
	}
	wg.Wait()
}

func hasDeliverableDeadLetters(p stock.DLQ) bool {
	bytes, _, _ := p.Waiting()
	return bytes > 0
}

func hasRefusedDeadLetters(p stock.DLQ) bool {
	_, _, refused := p.Waiting()
	return refused > 0
}

// warnIfShutdownIsSlow logs what is at stake if the last audit events and dead letters are not sent soon. It cannot
// wait for the end of the grace period: Kubernetes begins that before it signals a sidecar, so the kill may come
// earlier than ackproxy expects. The caller calls done when all is sent or abandoned.
func (a *App) warnIfShutdownIsSlow() (done func() bool) {
	if a.deadlines.auditEvents.IsZero() {
		return func() bool { return false }
	}
	return time.AfterFunc(slowFlushThreshold, func() {
		consequence := "waits in state.dir for the next start"
		if a.config.State.Ephemeral || a.config.State.Dir == "" {
			consequence = "is lost with the pod"
		}
		a.log.Warn().Dur("grace_period_ms", a.config.Drain.GracePeriod).
			Msg("still sending audit events or dead letters: what is not sent within the grace period " + consequence)
	}).Stop
}
