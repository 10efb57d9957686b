package spoolrequest

import "context"

type lastAttemptKey struct{}

// WithLastAttempt returns a context with which the Flush of a dead-letter policy tries its refused letters instead of the
// others. It is no method of the policy, because only this module can put that step after the audit lines.
func WithLastAttempt(ctx context.Context) context.Context {
	return context.WithValue(ctx, lastAttemptKey{}, true)
}

// IsLastAttempt reports whether a context comes from WithLastAttempt.
func IsLastAttempt(ctx context.Context) bool { return ctx.Value(lastAttemptKey{}) != nil }
