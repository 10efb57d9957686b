package proxystatus

import "context"

// Spool describes the spool of a policy. It returns at once.
type Spool func() Letters

type spoolKey struct{}

// AskForSpool returns a context with which dlq.New sets *to. That is no method of the policy, because only this module can
// use it.
func AskForSpool(ctx context.Context, to *Spool) context.Context {
	return context.WithValue(ctx, spoolKey{}, to)
}

// OfferSpool answers AskForSpool, if the context is from there.
func OfferSpool(ctx context.Context, s Spool) {
	if to, asked := ctx.Value(spoolKey{}).(*Spool); asked {
		*to = s
	}
}
