package app

import (
	"cmp"
	"context"
	"errors"
	"os"
	"sync"
	"time"

	"github.com/ackproxy/ackproxy/internal/util/backoff"
	"github.com/ackproxy/ackproxy/policy/audit"
)

// Drain stops everything in order: see Stop. With drain.delay, readiness fails for that time first.
// A signal during the drain stops everything at once; then atOnce is true.
func (a *App) Drain(signals <-chan os.Signal) (atOnce bool) {
	a.draining.Store(true)
	a.stopSchedulers() // so that a replica takes over during drain.delay
	a.ChaosOff("ackproxy stops")
	backoff.SkipAllBackoffs()

	if a.config.Audit.PrintsUnsent() { // from now on, because the kill may come during any step
		a.localLogs[0].auditor.CopyUnsent(os.Stdout)
	}

	a.deadlines = newShutdownDeadlines(time.Now(), a.config.Drain.GracePeriod)
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()

	done := make(chan struct{})
	go func() {
		defer close(done)
		delaying, endDelay := a.withShutdownDeadline(ctx, a.deadlines.connections)
		defer endDelay()
		select {
		case <-time.After(a.config.Drain.Delay):
		case <-delaying.Done():
		}
		_ = a.Stop(ctx) // it has logged the error
	}()

	select {
	case <-done:
		a.log.Info().Msg("stopped")
		return false
	case s := <-signals:
		a.log.Warn().Stringer("signal", s).Msg("stopping at once")
		cancel()
	}

	select {
	case <-done:
	case <-time.After(time.Second): // whatever still hangs ends with the process
	}
	return true
}

// Stop stops connections, policies, audit logs and the admin server, in this order: the last dead letters still need
// their audit events. It stops waiting for clients when ctx ends. An error means that an audit log is incomplete.
func (a *App) Stop(ctx context.Context) error {
	defer a.watchdog.Stop()
	a.stopSchedulers()
	draining, cancel := a.withShutdownDeadline(ctx, a.deadlines.connections)
	defer cancel()

	if err := a.server.Shutdown(draining); err != nil {
		a.log.Warn().Err(err).Msg("the drain is not complete: open connections were closed")
	}
	defer a.warnIfShutdownIsSlow()()

	a.flushPolicies(ctx)
	a.stopStatusEvents()
	closed := make(chan struct{})
	go func() {
		defer close(closed)
		a.closePolicies()
	}()

	closing, endClosing := a.withShutdownDeadline(ctx, a.deadlines.policies)
	defer endClosing()

	select {
	case <-closed:
	case <-closing.Done():
	case <-time.After(policyCloseWait):
	}

	err := a.closeAuditLogs(ctx)
	<-closed
	a.logRemainingSpools()

	if a.admin != nil {
		a.admin.Close()
	}

	a.serving.Wait()
	return err
}

// policyCloseWait is how long the audit logs wait for the policies to stop. A policy that hangs must not use up the
// time that sinks have before the process is killed.
const policyCloseWait = 2 * time.Second

// flushTimeout leaves a Kafka sink a moment after its own timeout, to say what it has not sent.
func (a *App) flushTimeout() time.Duration {
	longest := audit.DefaultFlushTimeout
	for _, l := range a.allLogs {
		for _, s := range l.sinks {
			if s.Type == audit.Kafka {
				longest = max(longest, cmp.Or(s.FlushTimeout, audit.DefaultFlushTimeout)+time.Second/2)
			}
		}
	}
	return longest
}

// closeAuditLogs writes all queued events. Sinks have the rest of the grace period for that, or else flushTimeout. Once
// ctx is cancelled, they have half a second.
func (a *App) closeAuditLogs(ctx context.Context) error {
	limited, cancel := a.withShutdownDeadline(context.WithoutCancel(ctx), a.deadlines.auditEvents)
	defer cancel()

	if a.deadlines.auditEvents.IsZero() {
		limited, cancel = context.WithTimeout(limited, a.flushTimeout())
		defer cancel()
	}
	defer context.AfterFunc(ctx, func() { time.AfterFunc(500*time.Millisecond, cancel) })()

	var wg sync.WaitGroup
	errs := make([]error, len(a.allLogs))
	for i, l := range a.allLogs {
		wg.Go(func() {
			errs[i] = l.Close(limited)
			if errs[i] != nil {
				a.log.Error().Err(errs[i]).Str("stream", l.name).Msg("the audit log is incomplete")
			}
		})
	}

	wg.Wait()
	return errors.Join(errs...)
}
