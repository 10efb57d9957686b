package proxy

import (
	"context"
	"testing"
	"time"

	"github.com/ackproxy/ackproxy/policy"
)

// delaying delays each request and its response. As a guest, it is done from the start.
type delaying time.Duration

func (d delaying) Name() string        { return time.Duration(d).String() }
func (delaying) Traits() policy.Traits { return policy.Traits{} }

func (d delaying) Decide(context.Context, *policy.Request) (policy.Verdict, error) {
	return policy.Verdict{DelayForward: time.Duration(d), DelayReply: time.Duration(d)}, nil
}

func (delaying) Done() <-chan struct{} {
	done := make(chan struct{})
	close(done)
	return done
}

func TestOnlyDelaysOfTheGuestEnd(t *testing.T) {
	onBothCalls(t, func(t *testing.T, src source, _ bool) {
		const own = 100 * time.Millisecond
		c, _, first := struck(t, "rules: [{name: a, match: {group: other}, do: {delay: 1s}}]", src)
		chain := chainOf(t, policy.FailClose, delaying(own))
		if _, err := chain.Invite(policy.Member{Policy: delaying(time.Hour)}); err != nil {
			t.Fatal(err)
		}

		c.peer = dial(t, start(t, Config{Upstream: first.cfg.Upstream, Policies: chain}, src))
		c.take()
		began := time.Now()
		if _, codes := c.accept(policy.ShareAcknowledge); codes == nil || time.Since(began) < 2*own {
			t.Errorf("got codes %v after %v, want a response after at least %v", codes, time.Since(began), 2*own)
		}
	})
}
