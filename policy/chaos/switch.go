package chaos

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/internal/settings/pattern"
	"github.com/ackproxy/ackproxy/policy"
)

// Longest is the longest time for which a scenario can be armed.
const Longest = time.Hour

// Terms restrict a scenario that is armed in a running proxy.
type Terms struct {
	For    time.Duration // greater than 0, and at most Longest
	Limits Limits
	DryRun bool
}

// Status says what is armed, or why the last scenario has ended.
type Status struct {
	Armed  bool          `json:"armed"`
	Name   string        `json:"scenario,omitempty"`
	DryRun bool          `json:"dry_run,omitempty"`
	Left   time.Duration `json:"-"`
	LeftMs int64         `json:"left_ms,omitempty"`
	Ended  string        `json:"ended,omitempty"` // why the last scenario has ended
	Rules  []Count       `json:"rules,omitempty"`
	// Warnings names the rules that can inject no fault, for example because their targets are protected.
	Warnings []string `json:"warnings,omitempty"`
}

// Switch arms one scenario at a time in a chain. The scenario ends after its time, when Off is called, or when somebody
// creates the file Kill. The armed scenario is kept in memory only, so no process starts with one. Set the fields
// before the first call.
type Switch struct {
	Chain     *policy.Chain
	Protect   Protect
	Kill      string // path of a file; empty: none
	TopicName func(codec.UUID) (string, bool)
	Changed   func(Status) // called when a scenario is armed and when it ends; must not call methods of the Switch

	now func() time.Time // for tests; nil: time.Now

	mu              sync.Mutex
	policy          *Policy // nil: nothing is armed
	lastStatus      Status
	removeFromChain func()
	expiresAt       time.Time     // with a monotonic reading
	ended           chan struct{} // closed when the armed scenario ends
	faults          *prometheus.CounterVec
}

// Arm starts a scenario. It must be valid, and have passed CheckScope.
func (s *Switch) Arm(name string, scenario *Scenario, t Terms) error {
	if t.For <= 0 || t.For > Longest {
		return fmt.Errorf("a scenario can run for at most %s", Longest)
	}

	s.mu.Lock()
	defer s.mu.Unlock()

	if s.killFileExists() {
		return fmt.Errorf("the file %s forbids it: remove the file first", s.Kill)
	}
	if s.policy != nil {
		return errors.New("another scenario is armed already: ackproxy chaos off ends it")
	}

	p := New(scenario, Options{
		Limits:    t.Limits,
		Protect:   s.Protect,
		DryRun:    t.DryRun,
		TopicName: s.TopicName,
		Fault:     s.countFault,
	})

	leave, err := s.Chain.Invite(policy.Member{Policy: p})
	if err != nil {
		return err
	}

	s.policy, s.removeFromChain, s.expiresAt, s.ended = p, leave, s.currentTime().Add(t.For), p.done
	s.lastStatus = Status{
		Armed:    true,
		Name:     name,
		DryRun:   t.DryRun,
		Warnings: append(scenario.ineffectiveRuleWarnings(s.Protect), scenario.emptyFetchWarnings(t.Limits)...),
	}

	go s.watchForScenarioEnd(s.ended)
	s.notifyChangedLocked()
	return nil
}

func (s *Switch) watchForScenarioEnd(ended <-chan struct{}) {
	tick := time.NewTicker(100 * time.Millisecond)
	defer tick.Stop()
	for {
		select {
		case <-ended:
			return
		case <-tick.C:
			s.endIfExpiredOrKilled(ended)
		}
	}
}

// endIfExpiredOrKilled ends the scenario if its time is over or if the file Kill exists. It does nothing if the
// scenario has already ended.
func (s *Switch) endIfExpiredOrKilled(ended <-chan struct{}) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.policy == nil || s.ended != ended:
	case s.currentTime().Sub(s.expiresAt) >= 0:
		s.endScenarioLocked("its time is over")
	case s.killFileExists():
		s.endScenarioLocked("the file " + s.Kill + " exists")
	}
}

// Off ends the scenario, and reports whether there was one. Delays that are under way end, and later requests get no
// faults.
func (s *Switch) Off(reason string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	wasArmed := s.policy != nil
	if wasArmed {
		s.endScenarioLocked(reason)
	}
	return wasArmed
}

func (s *Switch) endScenarioLocked(reason string) {
	s.policy.ended.Store(true) // stops faults for requests that already use the policy
	s.removeFromChain()
	close(s.ended)
	s.lastStatus.Armed, s.lastStatus.Rules, s.lastStatus.Ended = false, s.policy.ruleCounts(true), reason
	s.policy = nil
	s.notifyChangedLocked()
}

func (s *Switch) notifyChangedLocked() {
	if s.Changed != nil {
		s.Changed(s.statusLocked())
	}
}

// Status returns the current status.
func (s *Switch) Status() Status {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.statusLocked()
}

func (s *Switch) statusLocked() Status {
	status := s.lastStatus
	if s.policy != nil {
		status.Rules, status.Left = s.policy.ruleCounts(true), max(0, s.expiresAt.Sub(s.currentTime()))
		status.LeftMs = status.Left.Milliseconds()
	}
	return status
}

func (s *Switch) currentTime() time.Time {
	if s.now != nil {
		return s.now()
	}
	return time.Now()
}

func (s *Switch) killFileExists() bool {
	if s.Kill == "" {
		return false
	}
	_, err := os.Lstat(s.Kill)
	return err == nil
}

func (s *Switch) countFault(f Fault) {
	if s.faults != nil {
		s.faults.WithLabelValues(f.Rule, f.Action).Inc()
	}
}

// Register registers the metrics of the switch.
func (s *Switch) Register(r prometheus.Registerer) error {
	metrics := prometheus.NewRegistry()
	add := promauto.With(metrics)
	s.faults = add.NewCounterVec(prometheus.CounterOpts{
		Name: "ackproxy_chaos_faults_total",
		Help: "Injected faults.",
	}, []string{"rule", "action"})
	add.NewGaugeFunc(prometheus.GaugeOpts{Name: "ackproxy_chaos_armed_seconds",
		Help: "Time until fault injection ends, or 0 if it is off."}, func() float64 {
		return s.Status().Left.Seconds()
	})
	return r.Register(metrics)
}

// Narrow limits rules that name no group or no topic to the given groups and topics.
func (s *Scenario) Narrow(groups, topics []string) {
	for i := range s.Rules {
		m := &s.Rules[i].Match
		if m.Group == nil {
			m.Group = toPatterns(groups)
		}
		if m.Topic == nil {
			m.Topic = toPatterns(topics)
		}
	}
}

func toPatterns(texts []string) (all []pattern.Pattern) {
	for _, t := range texts {
		all = append(all, pattern.Pattern(t))
	}
	return all
}

// ParseProtect reads what to protect. Each item is group:NAME, topic:NAME or principal:NAME. NAME may contain
// wildcards. A regular expression is an error.
func ParseProtect(all []string) (p Protect, err error) {
	lists := map[string]*[]pattern.Pattern{"group": &p.Groups, "topic": &p.Topics, "principal": &p.Principals}
	for _, one := range all {
		kind, name, _ := strings.Cut(one, ":")
		list := lists[kind]
		if list == nil || name == "" {
			return p, fmt.Errorf("%q: write group:NAME, topic:NAME or principal:NAME, as in group:payments-*", one)
		}
		if problem := pattern.DescribeRegexp(kind, pattern.Pattern(strings.TrimSpace(name))); problem != "" {
			return p, fmt.Errorf("%s, so it would protect nothing (%s)", problem, protectionHint)
		}

		*list = append(*list, pattern.Pattern(name))
		// A stray space or a missing "User:" must not leave the intended name unprotected.
		meant := strings.TrimSpace(name)
		if kind == "principal" && !strings.Contains(meant, ":") {
			meant = "User:" + meant
		}
		if meant != name {
			*list = append(*list, pattern.Pattern(meant))
		}
	}

	return p, nil
}
