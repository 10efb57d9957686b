package host

import (
	"context"
	"fmt"
	"runtime"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/ackproxy/ackproxy/internal/wiring/pluginhook"
)

const (
	breakerThreshold  = 5           // consecutive failed starts
	backoffResetAfter = time.Minute // healthy time
)

// restartState is the state of superviseProcess, for error messages while no process is healthy.
type restartState struct {
	cause       error     // why the last process ended or failed to start
	nextStartAt time.Time // time of the next start; zero during a start
	breakerOpen bool      // many starts have failed, so the next one comes late
}

// superviseProcess keeps the process running until the plugin is closed. Without retryFirstStart, it returns if the
// first start fails.
//
// It needs its own thread: on Linux, a process ends with the thread that started it, and so also with the host.
func (p *Plugin) superviseProcess(retryFirstStart bool) {
	runtime.LockOSThread() // never unlocked, so that the thread ends with this goroutine
	defer close(p.stopped)
	defer p.dropOutcomes()

	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()

	go func() { // ends with superviseProcess at the latest
		select {
		case <-p.closing:
			cancel()
		case <-ctx.Done():
		}
	}()

	s, err := p.launchSession(ctx)
	if err == nil {
		p.setActiveSession(s)
	}

	p.firstErr = err
	close(p.firstStartDone)
	if err != nil && !retryFirstStart {
		return
	}

	schedule := restartSchedule{Backoff: p.spec.Backoff}
	for {
		healthy := err == nil
		began := time.Now()
		if healthy {
			err = p.awaitSessionEnd(s)
			healthy = status.Code(err) != codes.Unimplemented // the plugin lacks a service that it has declared
		}
		if p.isClosing() || !p.awaitRestartBackoff(&schedule, healthy, time.Since(began), err) {
			return
		}

		s, err = p.launchSession(ctx)
		if err == nil {
			p.setActiveSession(s)
		}
	}
}

// setActiveSession publishes a healthy session.
func (p *Plugin) setActiveSession(s *session) {
	p.log.Info().Str("pid", s.process.ID()).Str("program", replaceControlChars(s.capabilities.name)).Msg("plugin runs")
	declared := s.capabilities // a copy does not keep the session in memory
	if p.capabilities.Swap(&declared) == &assumedCapabilities {
		close(p.hasRun)
	}
	p.outcomes.refusing.Store(false)
	p.outcomes.leases.declared.Store(&declared)
	p.outcomes.countDroppedLeases()
	if !declared.observes {
		p.outcomes.dropAll()
		p.outcomes.dropped.Store(0) // they were queued only in case the plugin observes
	}
	s.openStreams(p)
	p.session.Store(s)
}

// awaitSessionEnd waits for the end of a session and cleans up. It returns why the session ended.
func (p *Plugin) awaitSessionEnd(s *session) error {
	select {
	case <-s.ended:
		p.session.Store(nil)
		s.awaitExitBriefly()
	case <-p.closing:
		p.session.Store(nil)
		s.stopGracefully(p.hooks)
	}

	failure := s.process.failureCause()
	s.killAndCleanUp()
	if failure != nil {
		return failure
	}
	return s.cause
}

// awaitRestartBackoff waits for the next start. It returns false if the plugin is closed meanwhile.
func (p *Plugin) awaitRestartBackoff(
	schedule *restartSchedule,
	healthy bool,
	uptime time.Duration,
	cause error,
) (isStillOpen bool) {
	if !healthy {
		p.counts.failedStarts.Add(1)
	}

	pause := schedule.nextDelay(healthy, uptime)
	p.setState(restartState{cause: cause, nextStartAt: time.Now().Add(pause), breakerOpen: schedule.isBreakerOpen()})
	if schedule.isBreakerOpen() && !pluginhook.IsStock(p.hooks) { // the audit log must get its outcomes, however late
		p.outcomes.refusing.Store(true)
		p.outcomes.dropAll()
	}

	e := p.log.Warn()
	if schedule.isBreakerOpen() {
		e = p.log.Error().Int("starts_failed", schedule.failedStarts)
	}

	e.AnErr("why", cause).Stringer("next_start_in", pause).Msg("plugin is down")
	t := time.NewTimer(pause)
	defer t.Stop()

	select {
	case <-t.C:
		p.setState(restartState{cause: cause, breakerOpen: schedule.isBreakerOpen()})
		return true
	case <-p.closing:
		return false
	}
}

func (p *Plugin) isClosing() bool {
	select {
	case <-p.closing:
		return true
	default:
		return false
	}
}

// restartSchedule decides when to start again.
type restartSchedule struct {
	Backoff
	failedStarts int // consecutive starts that never became healthy
	delay        time.Duration
}

func (schedule *restartSchedule) isBreakerOpen() bool {
	return schedule.failedStarts >= breakerThreshold
}

func (schedule *restartSchedule) nextDelay(healthy bool, uptime time.Duration) time.Duration {
	schedule.failedStarts++
	if healthy {
		schedule.failedStarts = 0
		if uptime >= backoffResetAfter {
			schedule.delay = 0
		}
	}
	if schedule.isBreakerOpen() {
		return schedule.Break
	}

	schedule.delay = min(max(2*schedule.delay, schedule.Min), schedule.Max)
	return schedule.delay
}

func (p *Plugin) setState(s restartState) {
	p.mu.Lock()
	p.state = s
	p.mu.Unlock()
}

// Ready returns nil while the process is healthy. Otherwise it says why it is not, and when the next start will be.
func (p *Plugin) Ready() error {
	if p.session.Load() != nil {
		return nil
	}
	return fmt.Errorf("plugin %s: %w", p.spec.Name, p.downError())
}

// downError returns why there is no session.
func (p *Plugin) downError() error {
	p.mu.Lock()
	s := p.state
	p.mu.Unlock()

	switch left := time.Until(s.nextStartAt).Round(time.Millisecond); {
	case s.cause == nil:
		return ErrDown
	case s.nextStartAt.IsZero():
		return fmt.Errorf("%w, it is being started: %w", ErrDown, s.cause)
	case s.breakerOpen:
		return fmt.Errorf("%w, it failed to start %d times or more in a row, next try in %v: %w",
			ErrDown, breakerThreshold, left, s.cause)
	default:
		return fmt.Errorf("%w, next start in %v: %w", ErrDown, left, s.cause)
	}
}

// warnOfUnknownResponse logs responses to unknown requests: the first one, and then every thousandth.
func (p *Plugin) warnOfUnknownResponse(id uint64) {
	if n := p.counts.unknown.Load(); n%1000 == 1 {
		p.log.Warn().Uint64("id", id).Uint64("so_far", n).Msg("the plugin responded to an unknown request")
	}
}

// dropOutcomes empties the queue at the end. It logs what the plugin has missed, because the metrics end too.
func (p *Plugin) dropOutcomes() {
	p.outcomes.dropAll()
	if n := p.outcomes.dropped.Load(); n > 0 {
		p.log.Warn().Uint64("outcomes", n).Msg("the plugin has ended without having observed all outcomes")
	}
}
