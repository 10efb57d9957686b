package proxy

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/policy"
)

// withEndpoint returns a response that names one broker. With big, the response is larger than the buffer.
func withEndpoint(key, version int16, big bool) []byte {
	host := "b" + upstreamHosts
	var m kmsg.Response
	switch key {
	case codec.KeyMetadata:
		m = &kmsg.MetadataResponse{Brokers: []kmsg.MetadataResponseBroker{{NodeID: 1, Host: host, Port: 31281}}}
		if big {
			name := string(bytes.Repeat([]byte("t"), 200))
			for range 1000 {
				m.(*kmsg.MetadataResponse).Topics = append(m.(*kmsg.MetadataResponse).Topics,
					kmsg.MetadataResponseTopic{Topic: &name})
			}
		}
	case codec.KeyShareAcknowledge:
		a := &kmsg.ShareAcknowledgeResponse{
			NodeEndpoints: []kmsg.ShareAcknowledgeResponseNodeEndpoint{{NodeID: 1, Host: host, Port: 31281}},
		}
		if big {
			a.Topics = []kmsg.ShareAcknowledgeResponseTopic{
				{Partitions: make([]kmsg.ShareAcknowledgeResponseTopicPartition, 9000)},
			}
		}
		m = a
	case codec.KeyShareFetch, codec.KeyFetch, codec.KeyProduce:
		if big {
			m = large(rand.New(rand.NewPCG(1, 1)), key, version, []string{host})
			break
		}

		m = large(rand.New(rand.NewPCG(1, 1)), key, version, []string{host})
		switch m := m.(type) {
		case *kmsg.ShareFetchResponse:
			m.Topics = nil
		case *kmsg.FetchResponse:
			m.Topics = nil
		case *kmsg.ProduceResponse:
			m.Topics = nil
		}
	}

	m.SetVersion(version)
	return reply(m, 9)
}

// TestCutAnswers closes the broker's connection within a response. The client gets no broker address from the part that
// has arrived, even if that part could not be parsed. The result of the acknowledgements is unknown.
func TestCutAnswers(t *testing.T) {
	t.Parallel()
	onBoth(t, func(t *testing.T, src source) {
		for _, v := range []struct{ key, version int16 }{{3, 12}, {79, 2}, {78, 2}, {1, 18}, {0, 12}} {
			for _, big := range []bool{false, true} {
				frame := withEndpoint(v.key, v.version, big)
				for _, n := range []int{5, 9, len(frame) / 2, len(frame) - 1} {
					what := fmt.Sprint(codec.Name(v.key), " cut after ", n, " bytes of ", len(frame))
					seen := new(recorder)
					addr := script(t, func(c peer) {
						readFrame(c)
						c.Write(frame[:n])
					})

					s := start(t, Config{Upstream: []string{addr}, Observers: []policy.Observer{seen}}, src)
					c := dial(t, s)
					c.Write(requestFor(v.key, v.version))

					p, err := closedBy(c)
					if err != nil || len(p) > n || bytes.Contains(p, []byte("upstream")) {
						t.Errorf("%s: %v, the client got %d bytes that end with %q",
							what, err, len(p), p[max(0, len(p)-60):])
					}

					if v.key == codec.KeyShareFetch || v.key == codec.KeyShareAcknowledge {
						testkit.Eventually(t, "an outcome of "+what, func() bool { return len(seen.seen()) > 0 })
						if o := seen.seen(); len(o) != 1 || o[0].Reply.State != policy.Lost {
							t.Errorf("%s: got %d outcomes with reply %+v, want one lost reply",
								what, len(o), o[0].Reply)
						}
					}

					testkit.Eventually(t, "memory given back after "+what, func() bool {
						return s.limits.bufferedBytes() == 0
					})
				}
			}
		}
	})
}

// If one side has closed and the other side owes no response, the proxy does not wait for ever until it closes, too. It
// does wait for a broker that owes a response.
func TestIgnoredClose(t *testing.T) {
	t.Parallel()
	onBoth(t, func(t *testing.T, src source) {
		soon := func(s *Server) { src(s); s.halfCloseTimeout = time.Millisecond }
		t.Run("by a client", func(t *testing.T) {
			s := start(t, Config{
				Upstream: []string{script(t, func(c peer) { f, _ := readFrame(c); c.Write(echo(f)) })},
			}, soon)
			c := dial(t, s)
			told(c, opaque(1, 10))
			testkit.Eventually(t, "the connection's end", func() bool { return s.open() == 0 })
		})

		t.Run("by a broker", func(t *testing.T) {
			over, answer := make(chan struct{}), make(chan struct{})
			defer close(over)

			s := start(t, Config{Upstream: []string{script(t, func(c peer) {
				f, _ := readFrame(c)
				if idOf(f, false) == 2 {
					<-answer
				}
				c.Write(echo(f))
				<-over
			})}}, soon)

			waits := dial(t, s)
			waits.Write(opaque(2, 10))
			waits.CloseWrite()

			for range 3 {
				c := dial(t, s)
				told(c, opaque(1, 10))
				c.CloseWrite()
				testkit.Eventually(t, "the end of a connection to which nothing is owed", func() bool {
					return s.open() == 1
				})
			}

			close(answer)
			if f, err := readFrame(waits); err != nil || idOf(f, true) != 2 {
				t.Error("the answer that was owed: ", err)
			}
			testkit.Eventually(t, "the connection's end", func() bool { return s.open() == 0 })
		})
	})
}
