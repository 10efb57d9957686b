package proxy

import (
	"fmt"
	"slices"
	"sync"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/policy"
)

// leaseBook notes all reports about leases, in order.
type leaseBook struct {
	mu   sync.Mutex
	told []string
}

func (b *leaseBook) Observe(o *policy.Outcome) {
	if o.Request.ClosesSession() {
		b.mu.Lock()
		defer b.mu.Unlock()
		b.told = append(b.told, "end of session")
	}
}

func (b *leaseBook) Delivered(d *policy.Delivery) { b.note("delivered", d) }

func (b *leaseBook) Lapsed(l *policy.Lapse) { b.note(fmt.Sprint("lapsed ", l.Why), &l.Delivery) }

func (b *leaseBook) note(what string, d *policy.Delivery) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, a := range d.Acquired {
		b.told = append(b.told, fmt.Sprintf("%s to %s: %d to %d, %s of %s on %s",
			d.Client.ClientID, d.Member, a.First, a.Last, what, d.Group, d.Client.Conn.ID))
	}
}

// TestHolders: observers learn which records were delivered to whom. They also learn if the client disappeared, or
// if the broker or the proxy ended the connection.
func TestHolders(t *testing.T) {
	t.Parallel()
	for name, src := range sources {
		t.Run(name, func(t *testing.T) {
			r := kmsg.NewPtrShareFetchResponse()
			r.SetVersion(2)
			part := kmsg.NewShareFetchResponseTopicPartition()
			part.AcquiredRecords = []kmsg.ShareFetchResponseTopicPartitionAcquiredRecord{
				{FirstOffset: 3, LastOffset: 7, DeliveryCount: 1},
			}
			topic := kmsg.NewShareFetchResponseTopic()
			topic.Partitions = append(topic.Partitions, part)
			r.Topics = append(r.Topics, topic)
			b := &leaseBook{}
			const last = 9 // correlation id of the request after which the broker closes the connection
			broker := script(t, func(c peer) {
				for {
					f, err := readFrame(c)
					if err != nil {
						return
					}
					id := idOf(f, false)
					if _, err := c.Write(reply(r, id)); err != nil || id == last {
						return
					}
				}
			})

			s := start(t, Config{Upstream: []string{broker}, Observers: []policy.Observer{b}, DrainTimeout: 1}, src)
			fetch := func(id int32) peer {
				c := dial(t, s)
				if _, err := c.Write(shareFetch(id, 0)); err != nil {
					t.Fatal(err)
				}
				if _, err := readFrame(c); err != nil {
					t.Fatal(err)
				}
				return c
			}

			told := func(n int) func() bool {
				return func() bool { b.mu.Lock(); defer b.mu.Unlock(); return len(b.told) == n }
			}
			fetch(1).Close()
			testkit.Eventually(t, "the consumer is known to be gone", told(2))

			c := fetch(last)
			if _, err := readFrame(c); err == nil {
				t.Error("the connection goes on without the broker")
			}

			c.Close()
			testkit.Eventually(t, "the broker is known to be gone", told(4))
			fetch(1)

			_ = s.Shutdown(t.Context()) // the error says that a connection was cut
			var want []string
			for i, why := range []policy.LapseReason{policy.ConnectionClosed, policy.BrokerClosed,
				policy.ProxyStopped} {
				for _, what := range []string{"delivered", fmt.Sprint("lapsed ", why)} {
					want = append(want, fmt.Sprintf("test to m: 3 to 7, %s of g on c-%d", what, i+1))
				}
			}

			if !slices.Equal(b.told, want) {
				t.Errorf("told of\n%q\nwant\n%q", b.told, want)
			}
		})
	}
}

// TestEndOfSession: observers first see the last request of a session with its acknowledgements, and then what it did
// not acknowledge.
func TestEndOfSession(t *testing.T) {
	t.Parallel()
	r := kmsg.NewPtrShareFetchResponse()
	r.SetVersion(2)
	part := kmsg.NewShareFetchResponseTopicPartition()
	part.AcquiredRecords = []kmsg.ShareFetchResponseTopicPartitionAcquiredRecord{
		{FirstOffset: 3, LastOffset: 7, DeliveryCount: 1},
	}
	topic := kmsg.NewShareFetchResponseTopic()
	topic.Partitions = append(topic.Partitions, part)
	r.Topics = append(r.Topics, topic)
	b := &leaseBook{}
	broker := script(t, answering(func(f []byte) []byte {
		answer := reply(r, idOf(f, false))
		r.Topics[0].Partitions[0].AcquiredRecords = nil
		return answer
	}))

	c := dial(t, start(t, Config{Upstream: []string{broker}, Observers: []policy.Observer{b}}, nil))
	for id, epoch := range []int32{0, -1} {
		if _, err := c.Write(shareFetch(int32(id), epoch)); err != nil {
			t.Fatal(err)
		}
		if _, err := readFrame(c); err != nil {
			t.Fatal(err)
		}
	}

	b.mu.Lock()
	defer b.mu.Unlock()

	want := []string{"test to m: 3 to 7, delivered of g on c-1", "end of session",
		fmt.Sprintf("test to m: 3 to 7, lapsed %v of g on c-1", policy.SessionClosed)}
	if !slices.Equal(b.told, want) {
		t.Errorf("told of\n%q\nwant\n%q", b.told, want)
	}
}
