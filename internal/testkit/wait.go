package testkit

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"
)

// Patience limits the wait for something that must happen. It only has to catch what hangs: a busy machine may be slow.
const Patience = time.Minute

// Eventually waits until ok returns true. After Patience it ends the test, and says what it has waited for.
func Eventually(t testing.TB, what string, ok func() bool) {
	t.Helper()
	Within(t, Patience, what, ok)
}

// Within is like Eventually, for a condition that takes longer than Patience on a busy machine.
func Within(t testing.TB, limit time.Duration, what string, ok func() bool) {
	t.Helper()
	// the test's own context has ended during its cleanup
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	if err := Until(ctx, what, func(context.Context) bool { return ok() }); err != nil {
		t.Fatal(err)
	}
}

// Until calls ok until it returns true. If ctx ends first, the error says what Until has waited for.
func Until(ctx context.Context, what string, ok func(context.Context) bool) error {
	// Most conditions hold within moments. The pause grows, so that a long wait leaves the processor to the others.
	const longestPause = 20 * time.Millisecond
	for pause := 100 * time.Microsecond; !ok(ctx); pause = min(2*pause, longestPause) {
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return fmt.Errorf("waiting for %s: %w", what, context.Cause(ctx))
		}
	}
	return nil
}

// Attempt collects what one call of a check still misses.
type Attempt struct{ mismatches []string }

// Errorf notes something that is not yet as the test wants it.
func (a *Attempt) Errorf(format string, args ...any) {
	a.mismatches = append(a.mismatches, fmt.Sprintf(format, args...))
}

// EventuallyAll repeats check until one call notes no mismatch. After Patience it ends the test with the mismatches of
// the last call.
//
// It is for a test that asserts several facts. A program sets its counters, log lines and files one after the other,
// and even one scrape reads its metrics at different times. So a test that waits for one fact may not yet find the
// next.
//
// Waiting proves nothing about what must never happen. Assert that with t.Fatal in check, or with a new look
// afterwards.
func EventuallyAll(t testing.TB, check func(*Attempt)) {
	t.Helper()
	// the test's own context has ended during its cleanup
	ctx, cancel := context.WithTimeout(context.Background(), Patience)
	defer cancel()

	var last Attempt
	err := Until(ctx, "all that the test wants", func(context.Context) bool {
		last = Attempt{}
		check(&last)
		return len(last.mismatches) == 0
	})
	if err != nil {
		t.Fatalf("still after %v:\n%s", Patience, strings.Join(last.mismatches, "\n"))
	}
}
