package chaos

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/internal/wiring/chainhook"
	"github.com/ackproxy/ackproxy/policy"
)

// Name is the name of the policy in the audit log and in metrics.
const Name = "chaos"

// Policy injects faults by the rules of a scenario. It runs as the dynamic policy of a chain, so it sees every share
// request, after all other policies.
type Policy struct {
	protect           []Protect
	apis              []API // the APIs that the rules name
	hasFetchErrorRule bool
	limits            Limits
	dryRun            bool
	topicName         func(codec.UUID) (string, bool)
	onFault           func(Fault)
	armedAt           time.Time // when the scenario was armed, with a monotonic reading
	now               func() time.Time
	ended             atomic.Bool // no more faults, even if requests still reach the policy
	done              chan struct{}

	mu    sync.Mutex
	rules []armedRule
}

var (
	_ policy.Policy         = (*Policy)(nil)
	_ chainhook.Interrupter = (*Policy)(nil)
)

// Options configure how a scenario runs.
type Options struct {
	Limits    Limits
	Protect   Protect // in addition to what the scenario protects
	DryRun    bool    // only count, and inject nothing
	TopicName func(codec.UUID) (string, bool)
	Fault     func(Fault) // called for each fault, on the request loop; may be nil
}

// Fault is one fault that was injected.
type Fault struct {
	Rule   string
	Action string // as in the rule: error, delay, disconnect and so on
	At     time.Time
}

// New returns a policy for a valid scenario. The time of the scenario starts now.
func New(s *Scenario, o Options) *Policy {
	p := &Policy{
		protect:   []Protect{s.Protect, o.Protect},
		limits:    o.Limits,
		dryRun:    o.DryRun,
		topicName: o.TopicName,
		onFault:   o.Fault,
		now:       time.Now,
	}

	for i := range s.Rules {
		p.rules = append(p.rules, armedRule{
			Rule:        &s.Rules[i],
			description: s.Rules[i].describeFaultAndTargets(),
			seed:        uint64(s.Seed),
		})
		p.apis = append(p.apis, s.Rules[i].Match.API...)
		p.hasFetchErrorRule = p.hasFetchErrorRule || s.Rules[i].hasFetchError()
	}

	p.done = make(chan struct{})
	p.armedAt = p.now()
	return p
}

// Name implements policy.Policy.
func (p *Policy) Name() string { return Name }

// Traits says that the policy does not wait. It asks for records only because it needs their delivery counts.
func (p *Policy) Traits() policy.Traits { return policy.Traits{Records: true} }

// Done returns a channel that is closed when a Switch ends the scenario. The delays that are under way then end, too.
func (p *Policy) Done() <-chan struct{} { return p.done }

// Decide implements policy.Policy.
func (p *Policy) Decide(_ context.Context, r *policy.Request) (policy.Verdict, error) {
	p.mu.Lock()
	defer p.mu.Unlock()

	if p.ended.Load() {
		return policy.Verdict{}, nil
	}

	builder := faultBuilder{policy: p, request: r, sinceArmed: p.now().Sub(p.armedAt)}
	for i := range p.rules {
		rule := &p.rules[i]
		if rule.hasFetchError() || !rule.matchRequestOrRecordMiss(r) ||
			rule.recordMissIf(missProtected, builder.isClientProtected()) {
			continue
		}
		if rule.Do.Error.name != "" {
			builder.failMatchingAcks(rule)
		} else {
			builder.applyRuleToShareRequest(rule)
		}
	}

	if p.dryRun {
		return policy.Verdict{}, nil
	}
	return builder.verdict, nil
}

func (p *Policy) topicNameOrEmpty(id codec.UUID) (name string) {
	if p.topicName != nil {
		name, _ = p.topicName(id)
	}
	return name
}

// Count says how often a rule has matched, and how many faults it has injected (Struck).
type Count struct {
	Rule    string `json:"rule"`
	Matched int    `json:"matched"`
	Struck  int    `json:"struck"`
	Spared  int    `json:"spared"`             // faults that a limit has prevented
	Hits    string `json:"hits,omitempty"`     // describes the fault and its targets; only in a Status
	WhyNone string `json:"why_none,omitempty"` // why the rule has injected no fault; only in a Status
	// Shortened counts the delays that were cut to half of a remaining lock; only in a Status.
	Shortened int `json:"shortened,omitempty"`
	// Delaying says that the time of a delay, hold or no_answer is not over; only in a Status.
	Delaying bool `json:"delaying,omitempty"`
}

// Counts returns the counts of all rules.
func (p *Policy) Counts() []Count { return p.ruleCounts(false) }

func (p *Policy) ruleCounts(withDetails bool) (all []Count) {
	p.mu.Lock()
	defer p.mu.Unlock()

	for i := range p.rules {
		rule := &p.rules[i]
		c := Count{Rule: rule.Name, Matched: rule.matched, Struck: rule.injected, Spared: rule.suppressed}
		if withDetails {
			c.Hits = rule.description
			c.Shortened = rule.shortened
			c.Delaying = p.now().Before(rule.delaysUntil)
		}
		if withDetails && rule.injected == 0 {
			c.WhyNone = missTexts[rule.nearestMiss]
		}
		all = append(all, c)
	}

	return all
}
