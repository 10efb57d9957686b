package dlq

import (
	"fmt"
	"sync"
	"time"

	lru "github.com/hashicorp/golang-lru/v2"
)

// maxBreakers limits the groups whose rate is tracked.
const maxBreakers = 1024

// breakers has one breaker for each group.
type breakers struct {
	config *Breaker // nil: no breaker ever opens
	notify func(string)
	mu     sync.Mutex
	known  *lru.Cache[string, *breaker]
}

// breaker counts the Rejects of a group that brokers have accepted. It counts them in consecutive windows of time. It
// opens as soon as a window exceeds the allowed rate. It closes at the first probe after a window within the rate.
type breaker struct {
	start    time.Time
	count    int
	open     bool
	probeDue time.Time
}

func newBreakers(c *Breaker, notify func(string)) *breakers {
	b := &breakers{config: c, notify: notify}
	b.known, _ = lru.New[string, *breaker](maxBreakers) // fails only for sizes below 1
	return b
}

// count adds n rejected records that the broker has accepted, even if a policy changed the Reject on its way. It
// reports whether the group's breaker is open. Rejects that the broker has not accepted do not count, because any
// client can send them in the name of any group.
func (b *breakers) count(group string, now time.Time, n int) (open bool) {
	if b.config == nil {
		return false
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	one, known := b.known.Get(group)
	if !known {
		if n == 0 {
			return false
		}
		one = &breaker{start: now}
		b.known.Add(group, one)
	}
	return b.update(group, one, now, n)
}

// update adds n records to a group's breaker, and reports whether it is open. The caller holds the lock.
func (b *breakers) update(group string, one *breaker, now time.Time, n int) (open bool) {
	before := one.open
	one.take(b.config, now, n)
	if one.open != before {
		b.tell(group, one.open)
	}
	return one.open
}

func (b *breakers) tell(group string, open bool) {
	text := "closed"
	if open {
		text = fmt.Sprintf("opened, because the group rejects more than %d records per second. Its rejects ", b.config.Rate)
		if b.config.Pass {
			text += "pass without dead letters"
		} else {
			text += "become releases"
		}
	}
	b.notify(fmt.Sprintf("group %q: the breaker %s", group, text))
}

// addRejects adds n rejected records to the window, and opens or closes the breaker.
func (b *breaker) take(c *Breaker, now time.Time, n int) {
	allowed := int(float64(c.Rate) * c.Window.Seconds())
	within := b.count <= allowed || now.Sub(b.start) >= 2*c.Window // windows without any records count, too
	ended := now.Sub(b.start) >= c.Window
	if ended {
		b.start = now
		b.count = 0
	}
	b.count += n
	switch {
	case !b.open && b.count > allowed:
		b.open, b.probeDue = true, now.Add(c.Probe)
	case b.open && ended && !now.Before(b.probeDue):
		b.open = !within || b.count > allowed
		if b.open {
			b.probeDue = now.Add(c.Probe)
		}
	}
}

// opened returns the number of open breakers. It first closes those that are due, since a group that no longer rejects
// sends nothing that would.
func (b *breakers) opened(now time.Time) (n int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, group := range b.known.Keys() {
		one, _ := b.known.Peek(group)
		probed := *one // a probe that fails would postpone the next, and a reader of metrics must not cause that
		probed.take(b.config, now, 0)
		if one.open && !probed.open {
			b.update(group, one, now, 0)
		}
		if one.open {
			n++
		}
	}
	return n
}
