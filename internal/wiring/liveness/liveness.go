// Package liveness notices parts of the process that make no progress. Start with [Watchdog].
package liveness

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"github.com/ackproxy/ackproxy/internal/util/tick"
)

// A Watchdog counts ticks, not time. So a process that was suspended as a whole is not stuck when it goes on.
const (
	failAfter = 30
	// The warning comes early, because a thread that hangs in mapped memory stops all others at the next garbage collection.
	warnAfter = 3
)

// Watchdog calls each probe once a tick, and notices one that does not return. It is safe for concurrent use.
type Watchdog struct {
	log  zerolog.Logger
	tick time.Duration
	stop chan struct{}
	once sync.Once

	mu    sync.Mutex // guards components
	parts []*part
}

type part struct {
	problem string
	stalled atomic.Int64 // ticks for which its probe has not returned
}

// New returns a Watchdog without probes.
func New(log zerolog.Logger, tick time.Duration) *Watchdog {
	return &Watchdog{log: log, tick: tick, stop: make(chan struct{})}
}

// Watch adds a probe. problem says what it means if the probe does not return.
func (w *Watchdog) Watch(problem string, probe func()) {
	p := &part{problem: problem}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.parts = append(w.parts, p)
	go w.watch(p, probe)
}

func (w *Watchdog) watch(p *part, probe func()) {
	var running atomic.Bool
	for {
		select {
		case <-w.stop:
			return
		case <-time.After(tick.Until(w.tick)):
		}
		if running.Swap(true) {
			w.countStall(p)
			continue
		}
		if p.stalled.Swap(0) >= warnAfter {
			w.log.Info().Str("problem", p.problem).Msg("there is progress again")
		}
		go func() {
			probe()
			running.Store(false)
		}()
	}
}

func (w *Watchdog) countStall(p *part) {
	switch ticks := p.stalled.Add(1); ticks {
	case warnAfter:
		w.log.Warn().Msg(w.describe(p, ticks))
	case failAfter:
		w.log.Error().Msg("/livez fails: " + w.describe(p, ticks))
	}
}

func (w *Watchdog) describe(p *part, ticks int64) string {
	return fmt.Sprintf("no progress for %v: %s", time.Duration(ticks)*w.tick, p.problem)
}

// Err names the parts that have made no progress for 30 ticks. It is nil if there are none.
func (w *Watchdog) Err() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	var errs []error
	for _, p := range w.parts {
		if ticks := p.stalled.Load(); ticks >= failAfter {
			errs = append(errs, errors.New(w.describe(p, ticks)))
		}
	}
	return errors.Join(errs...)
}

// Stop ends the probing.
func (w *Watchdog) Stop() { w.once.Do(func() { close(w.stop) }) }
