package testkit

import (
	"context"
	"fmt"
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
	ctx, cancel := context.WithTimeout(context.Background(), limit) // the test's own context has ended during its cleanup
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
