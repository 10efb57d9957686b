package policy

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path"
	"runtime"
	"strings"
	"sync/atomic"
	"time"

	"github.com/ackproxy/ackproxy/internal/wiring/chainhook"
)

// maxLate limits the calls of one policy that go on after their deadline. Otherwise a policy that ignores its context
// could pile up goroutines, each with a copy of a request.
const maxLate = 64

var errNoAnswer = errors.New("the policy ended its goroutine without an answer")

// member is a Member, prepared for the chain.
type member struct {
	policy     Policy
	filter     Filter  // may be nil
	rules      ruleSet // nil unless the policy is a ruleSet
	dryRun     bool
	health     interface{ Pauses() bool } // may be nil
	repeatable bool
	name       string
	waits      bool
	prompt     bool // Traits.Prompt: the policy needs no goroutine of its own
	records    bool
	onFailure  FailureMode
	timeout    time.Duration
	late       atomic.Int32 // calls that still run after their deadline
}

func newMember(m Member) (*member, error) {
	if m.Policy == nil {
		return nil, errors.New("there is none")
	}
	name := m.Policy.Name()
	traits := m.Policy.Traits()
	switch {
	case name == "":
		return nil, errors.New("the name is empty")
	case m.OnFailure > FailClose:
		return nil, fmt.Errorf("%q: failure mode %d is not known", name, m.OnFailure)
	case m.Timeout < 0 || traits.Budget < 0:
		return nil, fmt.Errorf("%q: a negative time for decisions", name)
	}
	rules, _ := m.Policy.(ruleSet)
	return &member{policy: m.Policy, filter: m.Filter, name: name, waits: traits.Waits, prompt: traits.Prompt, records: traits.Records, onFailure: m.OnFailure,
		timeout: cmp.Or(m.Timeout, traits.Budget, DefaultBudget), rules: rules, dryRun: m.DryRun, health: m.Health, repeatable: m.Repeatable}, nil
}

// readsRecordsNow is for a policy with Traits.Records, which may know that it needs no records at present.
func (m *member) readsRecords() bool {
	p, knows := m.policy.(chainhook.RecordReader)
	return !knows || p.ReadsRecords()
}

// decide calls the policy. A panic becomes an error.
func (m *member) decide(ctx context.Context, r *Request) (v Verdict, err error) {
	defer recovered(&v, &err)
	return m.policy.Decide(ctx, r)
}

// filterWants returns true if the filter panics, as if the policy had no filter.
func (m *member) wants(r *Request) (wanted bool) {
	defer func() {
		if recover() != nil {
			wanted = true
		}
	}()
	return m.filter.Wants(r)
}

// recovered turns a panic into an error. Defer it before calling a policy.
func recovered(v *Verdict, err *error) {
	if p := recover(); p != nil {
		*v, *err = Verdict{}, fmt.Errorf("panic: %v (%s)", p, panicked())
	}
}

type answer struct {
	verdict Verdict
	err     error
}

// callWithTimeout calls the policy, and abandons the call at the deadline or when ctx ends.
func (m *member) wait(ctx context.Context, call func(context.Context) (Verdict, error)) (Verdict, error) {
	limited, cancel := context.WithTimeout(ctx, m.timeout)
	defer cancel()
	var a answer
	if m.prompt {
		a.verdict, a.err = call(limited)
	} else {
		a = m.apart(limited, call)
	}
	switch {
	case a.err == nil || limited.Err() == nil:
		return a.verdict, a.err
	case ctx.Err() != nil:
		return Verdict{}, fmt.Errorf("the request was given up: %w", ctx.Err())
	case errors.Is(a.err, ErrNotBegun):
		return Verdict{}, fmt.Errorf("no answer within %v: %w", m.timeout, a.err)
	}
	return Verdict{}, fmt.Errorf("no answer within %v: %w", m.timeout, context.DeadlineExceeded)
}

// apart calls the policy on its own goroutine, and returns when ctx ends, even if the policy has not returned. The
// goroutine then runs until the policy returns, and its result is dropped. That is safe because the policy works on its
// own copy of the request.
func (m *member) apart(ctx context.Context, call func(context.Context) (Verdict, error)) answer {
	if m.late.Load() >= maxLate {
		return answer{err: fmt.Errorf("%d calls go on after their deadline", maxLate)}
	}
	answers := make(chan answer, 1)
	var over atomic.Bool // set by whichever side finishes first: the goroutine or the caller
	go func() {
		a := answer{err: errNoAnswer}
		defer func() { // deferred, so that it also runs if the policy calls runtime.Goexit
			answers <- a
			if over.Swap(true) {
				m.late.Add(-1)
			}
		}()
		a.verdict, a.err = call(ctx)
	}()
	select {
	case a := <-answers:
		return a
	case <-ctx.Done():
		m.late.Add(1)
		if over.Swap(true) {
			m.late.Add(-1)
		}
		return answer{err: ctx.Err()}
	}
}

// panicked returns the innermost functions of a recovered panic.
func panicked() string {
	const depth = 4
	var pcs [32]uintptr
	frames := runtime.CallersFrames(pcs[:runtime.Callers(3, pcs[:])]) // skips Callers, this function and the deferred function
	var names []string
	for more := true; more && len(names) < depth; {
		var f runtime.Frame
		f, more = frames.Next()
		if f.Function != "" && !strings.HasPrefix(f.Function, "runtime.") {
			names = append(names, fmt.Sprintf("%s %s:%d", path.Base(f.Function), path.Base(f.File), f.Line))
		}
	}
	return strings.Join(names, " < ")
}
