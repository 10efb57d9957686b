// Package brokerwait notices when a command waits for brokers in vain. Start with New.
//
// A Kafka client repeats a write until it succeeds, and says nothing meanwhile. Time-outs for whole operations would
// also end those that are only slow. So a Watch looks at the traffic: each byte from a broker is progress, and so is a
// delay that a quota imposes.
package brokerwait

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/ackproxy/ackproxy/internal/util/times"
)

// ErrNoProgress is in the error with which a Watch gives up.
var ErrNoProgress = errors.New("gave up waiting")

// Limits are the times without progress after which a Watch acts.
type Limits struct {
	Warn   time.Duration
	GiveUp time.Duration
}

// DefaultLimits outlast the restart of a broker, and the election of a new leader.
var DefaultLimits = Limits{Warn: 15 * time.Second, GiveUp: 3 * time.Minute}

// maxRetryGap is longer than the pause between two attempts of a client. After it, nobody waits for that broker.
const maxRetryGap = 6 * time.Second

// Watch follows the clients of one command. It is safe for concurrent use.
type Watch struct {
	limits Limits
	warn   func(string)
	giveUp func(error)

	mu            sync.Mutex
	clock         runningClock     // all times below are by this clock
	timer         *time.Timer      // nil until somebody waits
	brokers       map[string]*wait // by address
	writes        wait             // for produced records
	lastResponse  time.Time        // of any broker
	throttledTill time.Time
	hasWarned     bool // about the present outage
	keepsWaiting  bool
	isStopped     bool
}

// wait is a series of attempts to get something.
type wait struct {
	attempts    int       // that go on now
	since       time.Time // the first attempt or the latest progress
	lastAttempt time.Time // when one last ended without progress; zero after progress
}

func (w *wait) isActive(now time.Time) bool {
	return w.attempts > 0 || now.Sub(w.lastAttempt) < maxRetryGap
}

func (w *wait) begin(now time.Time) {
	if !w.isActive(now) {
		w.since = now
	}
	w.attempts++
}

func (w *wait) end(now time.Time, madeProgress bool) {
	w.attempts--
	w.lastAttempt = now
	if madeProgress {
		w.since = now
		w.lastAttempt = time.Time{}
	}
}

// New returns a Watch. It calls warn once for each outage, and giveUp at most once. Neither may use the Watch. The
// caller must call Stop.
func New(limits Limits, warn func(string), giveUp func(error)) *Watch {
	w := &Watch{limits: limits, warn: warn, giveUp: giveUp, brokers: map[string]*wait{}}
	w.clock = newRunningClock(w.checkInterval())
	return w
}

// KeepWaiting makes the Watch only warn. It is for a command that has its own limit, or none.
func (w *Watch) KeepWaiting() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.keepsWaiting = true
}

// Stop ends the Watch. It makes no call afterwards.
func (w *Watch) Stop() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.isStopped = true
	if w.timer != nil {
		w.timer.Stop()
	}
}

// Await covers a short query whose client the Watch does not see. The caller must call done.
func (w *Watch) Await() (done func()) {
	w.beginAttempt(unnamedBroker)
	return func() { w.endAttempt(unnamedBroker, true) }
}

// unnamedBroker stands for an address in messages.
const unnamedBroker = ""

func (w *Watch) beginAttempt(address string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.brokers[address] == nil {
		w.brokers[address] = &wait{}
	}
	w.brokers[address].begin(w.clock.read())
	w.startTimer()
}

func (w *Watch) endAttempt(address string, gotResponse bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	now := w.clock.read()
	w.brokers[address].end(now, gotResponse)
	if gotResponse {
		w.lastResponse = now
	}
}

// startTimer does nothing after its first call. The caller holds w.mu.
func (w *Watch) startTimer() {
	if w.timer == nil && !w.isStopped {
		w.timer = time.AfterFunc(w.checkInterval(), w.check)
	}
}

func (w *Watch) checkInterval() time.Duration { return w.limits.Warn / 30 }

// waitedFor returns for how long a wait has had no progress. The caller holds w.mu.
func (w *Watch) waitedFor(one *wait, now time.Time) time.Duration {
	if !one.isActive(now) {
		return 0
	}
	return now.Sub(times.Later(one.since, w.throttledTill))
}

func (w *Watch) check() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.isStopped {
		return
	}

	// A command may not need a silent broker at all. So only a write, or the silence of all brokers, ends it.
	subject := "a write to the brokers is unconfirmed"
	now := w.clock.read()
	longest := w.waitedFor(&w.writes, now)
	withoutProgress := longest
	for _, address := range slices.Sorted(maps.Keys(w.brokers)) {
		waited := w.waitedFor(w.brokers[address], now)
		withoutProgress = max(withoutProgress, min(waited, now.Sub(w.lastResponse)))
		if waited > longest || waited >= w.limits.Warn {
			subject = describeSilence(address)
			longest = max(longest, waited)
		}
	}

	switch {
	case withoutProgress >= w.limits.GiveUp && !w.keepsWaiting:
		w.giveUp(fmt.Errorf("%w after %s without progress: %s", ErrNoProgress, w.limits.GiveUp, subject))
		return
	case longest < w.limits.Warn:
		w.hasWarned = false
	case !w.hasWarned:
		w.hasWarned = true
		w.warn(fmt.Sprintf("%s after %s; still waiting", subject, w.limits.Warn))
	}
	w.timer.Reset(w.checkInterval())
}

func describeSilence(address string) string {
	if address == unnamedBroker {
		return "the brokers have not responded"
	}
	return "the broker at " + address + " has not responded"
}
