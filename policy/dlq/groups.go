package dlq

import (
	"cmp"
	"context"
	"fmt"
	"hash/maphash"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	lru "github.com/hashicorp/golang-lru/v2"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/policy"
)

const (
	groupsKept  = 1024             // groups whose settings are kept
	groupFresh  = 30 * time.Second // settings are read again after this time; until then, and while they are read, the old ones apply
	groupRetry  = 2 * time.Second  // after a failed attempt, or if the broker has its own dead-letter queue: once that is turned off, nobody would write dead letters until the next read
	groupWait   = 500 * time.Millisecond
	groupLookup = 10 * time.Second
	lookups     = 8 // groups whose settings are read at the same time
)

// group has the settings that apply to a share group.
type group struct {
	name  string
	limit int           // delivery limit
	lock  time.Duration // lock duration
	own   brokerQueue   // the broker's own dead-letter queue

	read     bool  // the settings come from the broker, at least in part
	readable bool  // they were read, or the first attempt has not failed yet
	stated   bool  // limit comes from the broker, but other settings there may override it
	exact    bool  // limit is the one that the broker applies
	denied   error // why a part of the settings could not be read
	doubtful bool  // the settings could not be read again, and may have changed; see doubt
}

// Certain reports whether Limit is known to be the one that the broker applies now.
func (g *group) Certain() bool { return g.exact && !g.doubtful }

// comesAgain reports whether a record will certainly be delivered again if it is released or not acknowledged.
// deliveries is its delivery count.
func (g *group) comesAgain(deliveries int16) bool {
	return deliveries > 0 && int(deliveries) < g.limit && (deliveries == 1 || !g.doubtful)
}

// groups caches the settings of groups.
type groups struct {
	checked [64]atomic.Pointer[checkedGroup] // by a hash of the name

	brokers   brokers                // the source of the settings; without a client, the configuration applies
	otherwise group                  // settings for groups whose own settings are not known
	wait      time.Duration          // the longest time that a decision waits for settings
	limits    *policy.DeliveryLimits // may be nil
	tasks     *tasks
	now       func() time.Time
	notify    func(string)
	entries   *lru.Cache[string, *groupEntry]
	slots     chan struct{}
}

// groupEntry is the cached state of one group. Only one goroutine at a time reads its settings.
type groupEntry struct {
	mu      sync.Mutex
	group   group         // the settings that apply now
	last    group         // the settings as they were last read; at first those from the configuration
	due     time.Time     // when to read them again
	reading chan struct{} // closed when the current read ends; nil: none is under way
	warned  bool          // it was reported that the limit is assumed
	wait    time.Time     // when decisions may wait for a read again, after one failed or took too long
}

// groupsConfig configures a Cache.
type groupsConfig struct {
	Client *kgo.Client // for the brokers of the groups; nil: the settings below apply

	// These apply to groups whose own settings are not known.
	DeliveryLimit int
	Lock          time.Duration
	Limits        *policy.DeliveryLimits // those of the rest of the proxy; may be nil

	Budget time.Duration // of a decision, which waits for settings for a part of it
	Tasks  *tasks
	Now    func() time.Time
	Notify func(string)
}

// newGroups returns a Cache that knows no group yet.
func newGroups(c groupsConfig) *groups {
	g := &groups{
		brokers: brokers{c.Client}, otherwise: group{limit: c.DeliveryLimit, lock: c.Lock, readable: c.Client != nil}, limits: c.Limits,
		wait: min(groupWait, c.Budget/4), tasks: c.Tasks, now: c.Now, notify: c.Notify, slots: make(chan struct{}, lookups),
	}
	g.entries, _ = lru.New[string, *groupEntry](groupsKept) // fails only for sizes below 1
	return g
}

// get returns a group's settings as they were last read. If they cannot be read soon enough, it returns those from the
// configuration. It waits for a read only if the last one is too old, for example after a time without requests.
func (g *groups) get(ctx context.Context, name string) group {
	entry := g.entry(name)
	entry.mu.Lock()
	defer entry.mu.Unlock()
	now := g.now()
	if wait := entry.reading; wait != nil && now.After(entry.due.Add(groupRetry)) && !now.Before(entry.wait) {
		limited, cancel := context.WithTimeout(ctx, g.wait)
		defer cancel()
		entry.mu.Unlock()
		select {
		case <-wait:
		case <-limited.Done():
		}
		entry.mu.Lock()
		if entry.reading == wait {
			g.doubt(entry, "no answer in time")
		}
	}
	return g.withFallback(entry.group)
}

// doubt handles settings that could not be read again. They may have changed, so it assumes the worst. The broker's own
// queue may no longer work. The delivery limit may be lower, so the lower one of the last known limit and the
// configured limit applies, and only a first delivery is certainly not the last. If the settings were never read, those
// from the configuration already apply. The caller holds the entry's lock.
func (g *groups) doubt(entry *groupEntry, problem string) {
	if entry.wait = g.now().Add(groupFresh); !entry.last.read {
		return
	}
	next := entry.last
	next.doubtful, next.limit = true, min(next.limit, g.otherwise.limit)
	if next.own.topic != "" {
		next.own.why, next.own.problem = whyUnseen, problem
	}
	g.set(entry, next)
}

// set changes the settings that apply, and reports a change of the broker's queue. The caller holds the entry's lock.
func (g *groups) set(entry *groupEntry, next group) {
	before := entry.group.own.state()
	if entry.group = next; before != next.own.state() {
		g.notify("group " + strconv.Quote(next.name) + ": " + next.own.state())
	}
}

// ahead starts to read the settings of a group if that is due, so that they are known when a record reaches its last delivery.
func (g *groups) ahead(name string) {
	if g.brokers.client == nil {
		return
	}
	now := g.now()
	slot := &g.checked[maphash.String(groupSeed, name)%uint64(len(g.checked))]
	if c := slot.Load(); c != nil && c.name == name && now.Before(c.until) {
		return
	}
	g.entry(name)
	slot.Store(&checkedGroup{name: name, until: now.Add(checkGroupEvery)})
}

// checkGroupEvery is how often deliveries make sure that a group's settings are fresh. That takes locks which all
// connections share.
const checkGroupEvery = 10 * time.Millisecond

// checkedGroup says until when deliveries to a group need no check.
type checkedGroup struct {
	name  string
	until time.Time
}

var groupSeed = maphash.MakeSeed()

// Len returns how many groups the cache has.
func (g *groups) Len() int { return g.entries.Len() }

// known returns the current settings without waiting.
func (g *groups) known(name string) group {
	entry := g.entry(name)
	entry.mu.Lock()
	defer entry.mu.Unlock()
	return g.withFallback(entry.group)
}

// reread returns a channel that is closed once a read of the settings has ended that began after this call.
func (g *groups) reread(name string) <-chan struct{} {
	done := make(chan struct{})
	wait := func(entry *groupEntry) {
		entry.mu.Lock()
		reading := entry.reading
		entry.mu.Unlock()
		if reading != nil {
			<-reading
		}
	}
	if !g.tasks.run(func() {
		defer close(done)
		if entry, found := g.entries.Peek(name); found {
			wait(entry)
			entry.mu.Lock()
			entry.due = g.now()
			entry.mu.Unlock()
		}
		wait(g.entry(name))
	}) {
		close(done)
	}
	return done
}

// claimed returns the settings for a group that a client only claims to belong to. It asks no broker, and caches
// nothing.
func (g *groups) claimed(name string) group {
	if entry, found := g.entries.Peek(name); found {
		entry.mu.Lock()
		defer entry.mu.Unlock()
		return g.withFallback(entry.group)
	}
	return g.withFallback(g.configured(name))
}

// withFallback gives a group the limit that the rest of the proxy uses, unless the broker has told the true one. Where
// two sources disagree, the lower limit applies: a needless dead letter is better than a missing one.
func (g *groups) withFallback(one group) group {
	if g.limits == nil || one.exact {
		return one
	}
	shared := g.limits.Fallback(one.name)
	ownDefault := one.limit != policy.DefaultDeliveryLimit && one.limit != g.limits.Default
	switch configured := shared.Source == policy.LimitConfigured; {
	case one.stated && configured, !one.stated && !configured && ownDefault:
		one.limit = min(one.limit, shared.Count)
	case !one.stated:
		one.limit = shared.Count
	}
	return one
}

// configured returns the settings for a group about which nothing is known.
func (g *groups) configured(name string) group {
	one := g.otherwise
	one.name = name
	return one
}

// entry returns the cached state of a group, and starts to read its settings if that is due.
func (g *groups) entry(name string) *groupEntry {
	entry, found := g.entries.Get(name)
	if !found {
		entry = &groupEntry{group: g.configured(name), last: g.configured(name)}
		if g.brokers.client == nil {
			return entry
		}
		if before, found, _ := g.entries.PeekOrAdd(name, entry); found {
			entry = before
		}
	}
	entry.mu.Lock()
	defer entry.mu.Unlock()
	if entry.reading == nil && !g.now().Before(entry.due) {
		entry.reading = make(chan struct{})
		if !g.tasks.run(func() { g.refresh(entry) }) {
			entry.reading = nil
		}
	}
	return entry
}

// refresh reads a group's settings.
func (g *groups) refresh(entry *groupEntry) {
	ctx, cancel := context.WithTimeout(g.tasks.Context(), groupLookup)
	defer cancel()
	entry.mu.Lock()
	next := entry.last
	entry.mu.Unlock()
	var err error
	select {
	case g.slots <- struct{}{}:
		err = g.brokers.settings(ctx, &next)
		<-g.slots
	case <-ctx.Done():
		err = ctx.Err()
	}
	entry.mu.Lock()
	defer entry.mu.Unlock()
	entry.due = g.now().Add(groupRetry)
	if err != nil {
		entry.group.readable = entry.last.read
		g.doubt(entry, cause(err))
		if !entry.last.read && entry.warned { // it may never work, and each delivery would ask again
			entry.due = g.now().Add(groupFresh)
		}
	} else {
		entry.last, entry.wait = next, time.Time{}
		g.set(entry, next)
		if next.own.topic == "" {
			entry.due = g.now().Add(groupFresh)
		}
	}
	if why := cmp.Or(err, next.denied); why != nil && !entry.last.exact && !entry.warned && g.tasks.Context().Err() == nil {
		entry.warned = true
		g.notify(fmt.Sprintf("group %q: the delivery limit is assumed to be %d, and with a lower one records get no dead letter: %s "+
			"(source needs DescribeConfigs on the group and the cluster)", next.name, g.withFallback(entry.group).limit, cause(why)))
	}
	close(entry.reading)
	entry.reading = nil
}
