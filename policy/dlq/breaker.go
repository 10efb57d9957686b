package dlq

import (
	"fmt"
	"sync"
	"time"

	lru "github.com/hashicorp/golang-lru/v2"
	"github.com/rs/zerolog"

	"github.com/ackproxy/ackproxy/policy/dlq/internal/notices"
)

// maxBreakers limits the groups whose rate is tracked.
const maxBreakers = 1024

// breakers has one breaker for each group.
type breakers struct {
	config  *Breaker // nil: no breaker ever opens
	log     notices.Log
	mu      sync.Mutex
	byGroup *lru.Cache[string, *breaker]
}

// breaker counts the Rejects of a group that brokers have accepted. It counts them in consecutive windows of time. It
// opens as soon as a window exceeds the allowed rate. It closes at the first probe after a window within the rate.
type breaker struct {
	windowStart     time.Time
	rejectsInWindow int
	open            bool
	nextProbeAt     time.Time
}

func newBreakers(c *Breaker, log notices.Log) *breakers {
	b := &breakers{config: c, log: log}
	b.byGroup, _ = lru.New[string, *breaker](maxBreakers) // fails only for sizes below 1
	return b
}

// recordRejects adds n rejected records that the broker has accepted, even if a policy changed the Reject on its way.
// It reports whether the group's breaker is open. Rejects that the broker has not accepted do not count, because any
// client can send them in the name of any group.
func (b *breakers) recordRejects(group string, now time.Time, n int) (open bool) {
	if b.config == nil {
		return false
	}

	b.mu.Lock()
	defer b.mu.Unlock()

	groupBreaker, known := b.byGroup.Get(group)
	if !known {
		if n == 0 {
			return false
		}
		groupBreaker = &breaker{windowStart: now}
		b.byGroup.Add(group, groupBreaker)
	}
	return b.recordRejectsLocked(group, groupBreaker, now, n)
}

// recordRejectsLocked adds n records to a group's breaker, and reports whether it is open. The caller holds the lock.
func (b *breakers) recordRejectsLocked(group string, groupBreaker *breaker, now time.Time, n int) (open bool) {
	before := groupBreaker.open
	groupBreaker.addRejects(b.config, now, n)
	if groupBreaker.open != before {
		b.notifyStateChange(group, groupBreaker.open)
	}
	return groupBreaker.open
}

func (b *breakers) notifyStateChange(group string, open bool) {
	text := "closed"
	level := zerolog.InfoLevel
	if open {
		level = zerolog.WarnLevel
		text = fmt.Sprintf("opened, because the group rejects more than %d records per second. Its rejects ",
			b.config.Rate)
		if b.config.Pass {
			level = zerolog.ErrorLevel
			text += "pass without dead letters"
		} else {
			text += "become releases"
		}
	}
	b.log.WithLevel(level).Str("group", group).
		Msgf("group %q: the breaker %s", group, text)
}

// addRejects adds n rejected records to the window, and opens or closes the breaker.
func (b *breaker) addRejects(c *Breaker, now time.Time, n int) {
	allowed := int(float64(c.Rate) * c.Window.Seconds())
	// windows without any records count, too
	wasWithinRate := b.rejectsInWindow <= allowed || now.Sub(b.windowStart) >= 2*c.Window

	windowEnded := now.Sub(b.windowStart) >= c.Window
	if windowEnded {
		b.windowStart = now
		b.rejectsInWindow = 0
	}

	b.rejectsInWindow += n
	switch {
	case !b.open && b.rejectsInWindow > allowed:
		b.open, b.nextProbeAt = true, now.Add(c.Probe)
	case b.open && windowEnded && !now.Before(b.nextProbeAt):
		b.open = !wasWithinRate || b.rejectsInWindow > allowed
		if b.open {
			b.nextProbeAt = now.Add(c.Probe)
		}
	}
}

// countOpen returns the number of open breakers. It first closes those that are due, since a group that no longer
// rejects sends nothing that would.
func (b *breakers) countOpen(now time.Time) (n int) {
	b.mu.Lock()
	defer b.mu.Unlock()

	for _, group := range b.byGroup.Keys() {
		groupBreaker, _ := b.byGroup.Peek(group)
		// a probe that fails would postpone the next, and a reader of metrics must not cause that
		probed := *groupBreaker
		probed.addRejects(b.config, now, 0)
		if groupBreaker.open && !probed.open {
			b.recordRejectsLocked(group, groupBreaker, now, 0)
		}
		if groupBreaker.open {
			n++
		}
	}

	return n
}
