// Package pause stops the deliveries to a share group while a policy cannot decide about its acknowledgements. Otherwise each
// failure would use up a delivery of its records.
//
// A pause ends when a probe succeeds. But a probe cannot tell an outage from a request that will always fail, and some policies allow
// none. So after a while the group gets single records, as through a half-open circuit breaker, until the policy has decided
// about a similar request and the redelivered records have passed.
package pause

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"github.com/ackproxy/ackproxy/internal/contexts"
	"github.com/ackproxy/ackproxy/policy"
)

// State says how many records the fetches of a group may take.
type State uint8

// The states.
const (
	Running  State = iota
	Paused         // none
	HalfOpen       // as few as the broker allows
)

// backoff has the length of a pause, by the number of pauses since the policy last worked. It is the shortest unless probes fail.
var backoff = [...]struct{ shortest, longest time.Duration }{
	{250 * time.Millisecond, 10 * time.Second},
	{4 * time.Second, 20 * time.Second},
	{16 * time.Second, 40 * time.Second},
	{time.Minute, time.Minute},
}

const (
	longestProbeInterval = 4 * time.Second
	// remembered is for how long after its end a pause makes the next one longer.
	remembered = time.Minute
)

// Request describes a request that acknowledges records which a broker has delivered to the group.
type Request struct {
	Redelivered bool  // it was not the first delivery of all of them
	Types       uint8 // a bit for each of Release, Reject and Renew: many policies have no work with an Accept
}

// Failure is a failed decision.
type Failure struct {
	Request
	Policy  string
	Err     error
	Lasting bool                        // the policy has tried for a while itself
	Probe   func(context.Context) error // nil if the policy allows none
	// Partial says that a probe may succeed although real requests fail, as when it lacks the records of a closed connection.
	Partial bool
	// Polls is for how long the group's fetches that are under way can still get records.
	Polls time.Duration
}

// Groups has the groups that are paused, or were a moment ago. Set the fields before the first call.
type Groups struct {
	Context context.Context // ends the probes
	Down    func() bool     // reports whether the process of a policy is down
	Log     zerolog.Logger
	Work    *sync.WaitGroup

	any    atomic.Bool
	mu     sync.Mutex
	groups map[string]*pause
}

type pause struct {
	state    State
	level    int // in backoff
	policy   string
	types    uint8
	partial  bool
	proven   bool // the policy has since decided about a similar request
	pollsEnd time.Time
}

// State returns the state of a group.
func (g *Groups) State(group []byte) State {
	if !g.any.Load() {
		return Running
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if p := g.groups[string(group)]; p != nil {
		return p.state
	}
	return Running
}

// Count returns how many groups are paused or half open.
func (g *Groups) Count() (n int) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, p := range g.groups {
		if p.state != Running {
			n++
		}
	}
	return n
}

// Fail pauses a group. It calls describe only if the group is not paused yet. The result is the time until which earlier fetches can
// still get records.
func (g *Groups) Fail(group string, describe func() Failure) time.Time {
	g.mu.Lock()
	defer g.mu.Unlock()
	before := g.groups[group]
	if before != nil && before.state == Paused {
		return before.pollsEnd
	}
	f := describe()
	p := &pause{state: Paused, policy: f.Policy, types: f.Types, partial: f.Partial, pollsEnd: time.Now().Add(f.Polls)}
	if before != nil && !before.proven {
		p.level = min(before.level+1, len(backoff)-1)
		p.partial = p.partial || before.partial || before.state == Running && f.Redelivered // the last probe has misled
	}
	if f.Lasting {
		p.level = max(p.level, 1)
	}
	if caused(f.Err, policy.ErrDown) { // another crash would pause all groups
		f.Probe = nil
	}
	if g.groups == nil {
		g.groups = map[string]*pause{}
	}
	g.groups[group] = p
	g.any.Store(true)
	g.Log.Warn().Str("group", group).Str("policy", f.Policy).Err(f.Err).Msg("ackproxy pauses the deliveries to a group, because a policy has failed")
	g.Work.Go(func() { g.run(group, p, f.Probe) })
	return p.pollsEnd
}

// Succeed notes a decision without a failure. asked reports whether a policy had a part in it.
func (g *Groups) Succeed(group []byte, describe func() Request, asked func(policy string) bool) {
	if !g.any.Load() {
		return
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	p := g.groups[string(group)]
	if p == nil || p.state == Paused {
		return
	}
	r := describe()
	if asked(p.policy) && (p.types == 0 || p.types&r.Types != 0) {
		p.proven = true
	}
	if p.state == HalfOpen && p.proven && !r.Redelivered {
		g.resume(string(group), p)
	}
}

func (g *Groups) resume(group string, p *pause) {
	p.state = Running
	g.Log.Info().Str("group", group).Msg("the deliveries to a group go on")
}

func (g *Groups) run(group string, p *pause, probe func(context.Context) error) {
	recovered := g.wait(p, probe)
	for g.Down() && g.Context.Err() == nil {
		_ = contexts.Sleep(g.Context, backoff[0].shortest)
	}
	g.mu.Lock()
	p.state = HalfOpen
	if recovered && !p.partial {
		g.resume(group, p)
	}
	g.mu.Unlock()

	_ = contexts.Sleep(g.Context, remembered)
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.groups[group] == p {
		delete(g.groups, group)
		g.any.Store(len(g.groups) > 0)
	}
}

// wait waits for the end of a pause, and reports whether a probe has succeeded.
func (g *Groups) wait(p *pause, probe func(context.Context) error) bool {
	ctx, cancel := context.WithTimeout(g.Context, backoff[p.level].longest)
	defer cancel()
	first := backoff[0].shortest
	if probe == nil || p.partial {
		first = backoff[p.level].shortest
	}
	_ = contexts.Sleep(ctx, first)
	for interval := backoff[0].shortest; probe != nil && ctx.Err() == nil; interval = min(2*interval, longestProbeInterval) {
		if !g.Down() {
			err := probe(ctx)
			if err == nil {
				return true
			}
			// Further probes would keep the policy from the other groups.
			blocks := caused(err, context.DeadlineExceeded) && (p.level > 0 || interval >= time.Second)
			if blocks || caused(err, policy.ErrDown) {
				<-ctx.Done()
			}
		}
		_ = contexts.Sleep(ctx, interval)
	}
	return false
}

// caused reports whether a request may itself have caused a kind of failure.
func caused(err, kind error) bool { return errors.Is(err, kind) && !errors.Is(err, policy.ErrNotBegun) }
