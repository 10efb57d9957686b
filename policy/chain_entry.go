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

// maxOverdueCalls limits the calls of one policy that go on after their deadline. Otherwise a policy that ignores its
// context could pile up goroutines, each with a copy of a request.
const maxOverdueCalls = 64

var errNoVerdict = errors.New("the policy ended its goroutine without an answer")

// chainEntry is a Member, prepared for the chain.
type chainEntry struct {
	policy         Policy
	filter         Filter  // may be nil
	rules          ruleSet // nil unless the policy is a ruleSet
	dryRun         bool
	health         interface{ Pauses() bool } // may be nil
	repeatable     bool
	name           string
	waits          bool
	honorsContext  bool // Traits.Prompt: the policy needs no goroutine of its own
	mayReadRecords bool
	onFailure      FailureMode // see failureMode
	failOpen       bool
	// Traits.WritesDeadLetters, or what a plugin has declared by now
	writesDeadLetters func() bool
	runsLast          func() bool // it writes dead letters, or may
	timeout           time.Duration
	overdueCalls      atomic.Int32 // calls that still run after their deadline
}

func newChainEntry(m Member) (*chainEntry, error) {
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

	writesDeadLetters := func() bool { return traits.WritesDeadLetters }
	runsLast := writesDeadLetters
	if plugin, ok := m.Policy.(chainhook.DeadLetterWriter); ok {
		writesDeadLetters = plugin.WritesDeadLetters
		runsLast = plugin.MayWriteDeadLetters
	}

	rules, _ := m.Policy.(ruleSet)
	return &chainEntry{
		policy:            m.Policy,
		filter:            m.Filter,
		name:              name,
		waits:             traits.Waits,
		honorsContext:     traits.Prompt,
		mayReadRecords:    traits.Records,
		onFailure:         m.OnFailure,
		failOpen:          m.FailOpen,
		writesDeadLetters: writesDeadLetters,
		runsLast:          runsLast,
		timeout:           cmp.Or(m.Timeout, traits.Budget, DefaultBudget),
		rules:             rules,
		dryRun:            m.DryRun,
		health:            m.Health,
		repeatable:        m.Repeatable,
	}, nil
}

// failureMode returns what happens to a request if the policy fails.
func (entry *chainEntry) failureMode() FailureMode {
	if entry.onFailure == FailForward && !entry.failOpen && !entry.dryRun && entry.writesDeadLetters() {
		return FailRespond
	}
	return entry.onFailure
}

// currentlyNeedsRecords is for a policy with Traits.Records, which may know that it needs no records at present.
func (entry *chainEntry) currentlyNeedsRecords() bool {
	p, knows := entry.policy.(chainhook.RecordReader)
	return !knows || p.ReadsRecords()
}

// decideWithRecover calls the policy. A panic becomes an error.
func (entry *chainEntry) decideWithRecover(ctx context.Context, r *Request) (verdict Verdict, err error) {
	defer recoverPanicAsError(&verdict, &err)
	return entry.policy.Decide(ctx, r)
}

// filterWants returns true if the filter panics, as if the policy had no filter.
func (entry *chainEntry) filterWants(r *Request) (wanted bool) {
	defer func() {
		if recover() != nil {
			wanted = true
		}
	}()
	return entry.filter.Wants(r)
}

// recoverPanicAsError turns a panic into an error. Defer it before calling a policy.
func recoverPanicAsError(verdict *Verdict, err *error) {
	if p := recover(); p != nil {
		*verdict, *err = Verdict{}, fmt.Errorf("panic: %v (%s)", p, formatPanicStack())
	}
}

type callResult struct {
	verdict Verdict
	err     error
}

// callWithTimeout calls the policy, and abandons the call at the deadline or when ctx ends.
func (entry *chainEntry) callWithTimeout(
	ctx context.Context,
	call func(context.Context) (Verdict, error),
) (Verdict, error) {
	timeoutCtx, cancel := context.WithTimeout(ctx, entry.timeout)
	defer cancel()

	var result callResult
	if entry.honorsContext {
		result.verdict, result.err = call(timeoutCtx)
	} else {
		result = entry.callInGoroutine(timeoutCtx, call)
	}

	switch {
	case result.err == nil || timeoutCtx.Err() == nil:
		return result.verdict, result.err
	case ctx.Err() != nil:
		return Verdict{}, fmt.Errorf("the request was given up: %w", ctx.Err())
	case errors.Is(result.err, ErrNotBegun):
		return Verdict{}, fmt.Errorf("no answer within %v: %w", entry.timeout, result.err)
	}
	return Verdict{}, fmt.Errorf("no answer within %v: %w", entry.timeout, context.DeadlineExceeded)
}

// callInGoroutine calls the policy on its own goroutine, and returns when ctx ends, even if the policy has not
// returned. The goroutine then runs until the policy returns, and its result is dropped. That is safe because the
// policy works on its own copy of the request.
func (entry *chainEntry) callInGoroutine(ctx context.Context, call func(context.Context) (Verdict, error)) callResult {
	if entry.overdueCalls.Load() >= maxOverdueCalls {
		return callResult{err: fmt.Errorf("%d calls go on after their deadline", maxOverdueCalls)}
	}

	results := make(chan callResult, 1)
	var finished atomic.Bool // set by whichever side finishes first: the goroutine or the caller
	go func() {
		result := callResult{err: errNoVerdict}
		defer func() { // deferred, so that it also runs if the policy calls runtime.Goexit
			results <- result
			if finished.Swap(true) {
				entry.overdueCalls.Add(-1)
			}
		}()
		result.verdict, result.err = call(ctx)
	}()

	select {
	case result := <-results:
		return result
	case <-ctx.Done():
		entry.overdueCalls.Add(1)
		if finished.Swap(true) {
			entry.overdueCalls.Add(-1)
		}
		return callResult{err: ctx.Err()}
	}
}

// formatPanicStack returns the innermost functions of a recovered panic.
func formatPanicStack() string {
	const depth = 4
	var pcs [32]uintptr

	// skips Callers, this function and the deferred function
	frames := runtime.CallersFrames(pcs[:runtime.Callers(3, pcs[:])])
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
