package proxy

import (
	"context"
	"io"
	"testing"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/policy"
)

// A request that may carry acknowledgements but cannot be read never passes the policies, even if their failure mode is
// forward. A broker might be able to read it.
func TestUnreadableRequestDoesNotPass(t *testing.T) {
	t.Parallel()
	header := func(key int16) []byte {
		f := bare(key, 0)
		f[12], f[13] = 0x7f, 0xff // makes the client id longer than the frame
		return f
	}

	ack := shareAck(1, 1, 1)
	for name, f := range map[string][]byte{
		"ShareFetch's header":       header(codec.KeyShareFetch),
		"ShareAcknowledge's header": header(codec.KeyShareAcknowledge), "a header of key 80": header(80),
		"a body that ends early":       sized(ack[:len(ack)-4]),
		"a proposal that is not armed": named(t, "txn_share_ack_req_v0_key80"),
	} {
		onBoth(t, func(t *testing.T, src source) {
			reached := make(chan int64, 1)
			addr := script(t, func(c peer) { n, _ := io.Copy(io.Discard, c); reached <- n })
			p := fixed{decide: func(context.Context, *policy.Request) (policy.Verdict, error) {
				return policy.Verdict{}, nil
			}}
			got := new(recorder)
			c := dial(t, start(t, Config{
				Upstream:  []string{addr},
				Policies:  chainOf(t, policy.FailForward, p),
				Observers: []policy.Observer{got},
			}, src))

			c.Write(f)
			if answer, err := closedBy(c); err != nil || len(answer) > 0 {
				t.Fatalf("%s: got error %v and bytes %x, want a close without a response", name, err, answer)
			}
			if n := <-reached; n > 0 {
				t.Errorf("%s: %d bytes reached the broker", name, n)
			}
			if o := got.seen(); len(o) != 1 || o[0].Kind != policy.Undecodable || o[0].Reply.State != policy.Lost {
				t.Errorf("%s: got outcomes %+v, want one that is Undecodable and Lost", name, o)
			}
		})
	}
}
