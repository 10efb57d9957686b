package proxy

import (
	"bytes"
	"context"
	"errors"
	"io"
	"syscall"
	"testing"
	"time"

	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/proxy/internal/relay"
)

// If the connection turns out to have ended, the request is reported as not sent, and no policy is blamed. This may be
// noticed when earlier requests are written, before waiting policies are asked, or when the request is delayed.
func TestConnectionEndsBeforeRequest(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		waits, asked bool
		broken       error // the error from writing to the broker
		want         error
	}{
		"before a policy that waits": {waits: true, broken: syscall.EPIPE, want: syscall.EPIPE},
		"before a delay":             {asked: true, want: relay.ErrClosed},
		"while a policy waits":       {waits: true, asked: true, want: relay.ErrClosed},
	} {
		t.Run(name, func(t *testing.T) {
			seen, asked := &recorder{}, false
			p := fixed{
				waits:  tc.waits,
				budget: time.Hour,
				decide: func(context.Context, *policy.Request) (policy.Verdict, error) {
					asked = true
					return policy.Verdict{DelayForward: time.Hour}, nil
				},
			}

			s := stub(t, Config{Observers: []policy.Observer{seen}, Policies: chainOf(t, policy.FailForward, p)})
			var c *conn
			input := io.Reader(bytes.NewReader(append(opaque(1, 10), shareAck(2, 1, 1)...)))
			if tc.broken == nil { // the connection ends between the two requests
				input = io.MultiReader(io.LimitReader(input, int64(len(opaque(1, 10)))),
					readerFunc(func([]byte) (int, error) {
						c.inFlight.close()
						return 0, io.EOF
					}), input)
			}

			c = connOver(s, dribble{r: input}, collector{
				w: writerFunc(func(p []byte) (int, error) { return len(p), tc.broken }),
			})
			if err := c.link.Up.Run(); !errors.Is(err, tc.want) {
				t.Fatalf("Run() = %v, want %v", err, tc.want)
			}

			all := seen.seen()
			if len(all) != 1 || asked != tc.asked {
				t.Fatalf("got %d outcomes and policy called = %v, want 1 and %v", len(all), asked, tc.asked)
			}
			if o := all[0]; o.Reply.State != policy.Lost || o.Decision == nil || !o.Decision.Gone ||
				o.Decision.Close != policy.CloseBefore {
				t.Errorf("got decision %+v and reply %+v, want Gone, CloseBefore and Lost", o.Decision, o.Reply)
			}
		})
	}
}

// A response that is too short to have a correlation id ends its request.
func TestAnswersWithoutAnID(t *testing.T) {
	t.Parallel()
	onBoth(t, func(t *testing.T, src source) {
		seen := &recorder{}
		addr := script(t, answering(func([]byte) []byte { return frameOf([]byte{0, 0}) }))
		c := dial(t, start(t, Config{Upstream: []string{addr}, Observers: []policy.Observer{seen}}, src))
		c.Write(shareAck(0, 1, 1))
		if p, err := closedBy(c); err != nil || len(p) > 0 {
			t.Fatalf("got error %v and bytes %x, want a close without a response", err, p)
		}
		testkit.Eventually(t, "the loss observed", func() bool { return len(seen.seen()) == 1 })
		if o := seen.seen()[0]; o.Reply.State != policy.Lost || string(o.Request.GroupID) != "g" {
			t.Errorf("outcome: got %+v, want a lost reply for group g", o)
		}
	})
}
