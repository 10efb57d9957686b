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
	failAfterTicks = 30
	// The warning comes early, because a thread that hangs in mapped memory stops all others at the next garbage
	// collection.
	warnAfterTicks = 3
)

// Watchdog calls each probe once a tick, and notices one that does not return. It is safe for concurrent use.
type Watchdog struct {
	log  zerolog.Logger
	tick time.Duration
	stop chan struct{}
	once sync.Once

	mu         sync.Mutex // guards components
	components []*component
}

type component struct {
	problem      string
	stalledTicks atomic.Int64 // ticks for which its probe has not returned
}

// New returns a Watchdog without probes.
func New(log zerolog.Logger, tick time.Duration) *Watchdog {
	return &Watchdog{log: log, tick: tick, stop: make(chan struct{})}
}

// Watch adds a probe. problem says what it means if the probe does not return.
func (w *Watchdog) Watch(problem string, probe func()) {
	p := &component{problem: problem}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.components = append(w.components, p)
	go w.runProbeLoop(p, probe)
}

func (w *Watchdog) runProbeLoop(p *component, probe func()) {
	var running atomic.Bool
	for {
		select {
		case <-w.stop:
			return
		case <-time.After(tick.Until(w.tick)):
		}

		if running.Swap(true) {
			w.countStalledTick(p)
			continue
		}
		if p.stalledTicks.Swap(0) >= warnAfterTicks {
			w.log.Info().Str("problem", p.problem).Msg("there is progress again")
		}

		go func() {
			probe()
			running.Store(false)
		}()
	}
}

func (w *Watchdog) countStalledTick(p *component) {
	switch ticks := p.stalledTicks.Add(1); ticks {
	case warnAfterTicks:
		w.log.Warn().Msg(w.describeStall(p, ticks))
	case failAfterTicks:
		w.log.Error().Msg("/livez fails: " + w.describeStall(p, ticks))
	}
}

func (w *Watchdog) describeStall(p *component, ticks int64) string {
	return fmt.Sprintf("no progress for %v: %s", time.Duration(ticks)*w.tick, p.problem)
}

// Err names the parts that have made no progress for 30 ticks. It is nil if there are none.
func (w *Watchdog) Err() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	var errs []error
	for _, p := range w.components {
		if ticks := p.stalledTicks.Load(); ticks >= failAfterTicks {
			errs = append(errs, errors.New(w.describeStall(p, ticks)))
		}
	}
	return errors.Join(errs...)
}

// Stop ends the probing.
func (w *Watchdog) Stop() { w.once.Do(func() { close(w.stop) }) }
