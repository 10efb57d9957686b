package proxy

import (
	"context"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/internal/testkit"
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

func TestDelayEndsBeforeTheSASLSession(t *testing.T) {
	t.Parallel()
	onBoth(t, func(t *testing.T, src source) {
		const lifetime = 3 * time.Second
		p := fixed{decide: func(context.Context, *policy.Request) (policy.Verdict, error) {
			return policy.Verdict{DelayForward: time.Hour}, nil
		}}
		seen := &recorder{}
		d := connect(t, Config{Policies: chainOf(t, policy.FailForward, p), Observers: []policy.Observer{seen}}, src)
		d.exchange(request(&kmsg.SASLHandshakeRequest{Mechanism: "PLAIN"}, 1, 8),
			reply(&kmsg.SASLHandshakeResponse{Version: 1}, 8))
		d.exchange(request(&kmsg.SASLAuthenticateRequest{SASLAuthBytes: []byte("\x00alice\x00secret")}, 2, 9),
			reply(&kmsg.SASLAuthenticateResponse{Version: 2, SessionLifetimeMillis: lifetime.Milliseconds()}, 9))

		d.exchange(shareAck(10, 1, 1), shareAckReply(10, 0))
		testkit.Eventually(t, "the outcome", func() bool { return len(seen.seen()) > 0 })
		if got := seen.seen()[0].Decision.DelayForward; got > lifetime-saslExpiryMargin {
			t.Errorf("observers got a delay of %v, want at most %v", got, lifetime-saslExpiryMargin)
		}
	})
}

func TestDelaysThatASASLSessionDoesNotShorten(t *testing.T) {
	t.Parallel()
	const delay = time.Hour
	ofRule := policy.Decision{DelayForward: delay, MinDelayForward: delay}
	inAMinute := new(time.Now().Add(time.Minute))
	for name, c := range map[string]struct {
		decision  policy.Decision
		expiresAt *time.Time
	}{
		"a session without an end": {ofRule, nil},
		"a long session":           {ofRule, new(time.Now().Add(2 * delay))},
		"an injected delay":        {policy.Decision{DelayForward: delay}, inAMinute},
		"a delayed response":       {policy.Decision{DelayReply: delay, MinDelayReply: delay}, inAMinute},
	} {
		r := requestHandler{conn: &conn{}}
		r.conn.saslExpiresAt.Store(c.expiresAt)
		r.fitDelayToSASLSession(&c.decision)
		if got := c.decision.DelayForward + c.decision.DelayReply; got != delay {
			t.Errorf("%s: got a delay of %v, want %v", name, got, delay)
		}
	}
}
