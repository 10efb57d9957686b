package proxy

import (
	"context"
	"errors"
	"io"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/policy"
)

// fetchFor returns a ShareFetch v1 that accepts the offsets up to acked. If acked is negative, it accepts nothing.
func fetchFor(id, epoch int32, acked int64) []byte {
	r := kmsg.NewPtrShareFetchRequest()
	group, member := "g", "m"
	r.GroupID, r.MemberID, r.ShareSessionEpoch, r.MaxRecords, r.MaxWaitMillis = &group, &member, epoch, 500, 500

	part := kmsg.NewShareFetchRequestTopicPartition()
	if acked >= 0 {
		part.AcknowledgementBatches = []kmsg.ShareFetchRequestTopicPartitionAcknowledgementBatch{
			{LastOffset: acked, AcknowledgeTypes: []int8{policy.Accept}},
		}
	}

	r.Topics = []kmsg.ShareFetchRequestTopic{
		{TopicID: [16]byte{1}, Partitions: []kmsg.ShareFetchRequestTopicPartition{part}},
	}
	return request(r, 1, id)
}

// handsOut is a broker that delivers offsets 0 to 9 for each ShareFetch that takes records. It reports each share
// request to seen.
func handsOut(seen chan<- string, lockMs int32) func(peer) {
	return answering(func(f []byte) []byte {
		switch key, id := int16(f[4])<<8|int16(f[5]), idOf(f, false); key {
		case codec.KeyShareFetch:
			q, r := kmsg.NewPtrShareFetchRequest(), kmsg.NewPtrShareFetchResponse()
			q.SetVersion(1)
			r.SetVersion(1)

			if err := q.ReadFrom(f[14+4+1:]); err != nil { // the client id is "test", and there are no tags
				seen <- err.Error()
				return nil
			}

			r.AcquisitionLockTimeoutMillis = lockMs
			part := kmsg.NewShareFetchResponseTopicPartition()
			what := "fetch of nothing"
			if q.MaxRecords > 0 {
				part.AcquiredRecords = []kmsg.ShareFetchResponseTopicPartitionAcquiredRecord{{LastOffset: 9,
					DeliveryCount: 1}}
				what = "fetch"
			}

			if len(q.Topics[0].Partitions[0].AcknowledgementBatches) > 0 {
				what += " with acknowledgements"
			}

			seen <- what
			r.Topics = []kmsg.ShareFetchResponseTopic{
				{TopicID: [16]byte{1}, Partitions: []kmsg.ShareFetchResponseTopicPartition{part}},
			}
			return reply(r, id)
		case codec.KeyShareAcknowledge:
			q, r := kmsg.NewPtrShareAcknowledgeRequest(), kmsg.NewPtrShareAcknowledgeResponse()
			q.SetVersion(1)
			r.SetVersion(1)
			if err := q.ReadFrom(f[14+4+1:]); err != nil || q.ShareSessionEpoch != -1 || *q.GroupID != "g" ||
				*q.MemberID != "m" || len(q.Topics) > 0 {
				seen <- "a ShareAcknowledge that ends no session"
				return nil
			}
			seen <- "end of session"
			return reply(r, id)
		}

		return echo(f)
	})
}

// stopping calls Shutdown in the background.
func stopping(ctx context.Context, s *Server) <-chan error {
	stopped := make(chan error, 1)
	go func() { stopped <- s.Shutdown(ctx) }()
	return stopped
}

// During a drain, a member can finish the records that it holds, but gets no new ones. Then its share session is ended,
// and after that its connection. Until then, other clients are served, including new ones, unless successors serve
// them. None of this depends on observers.
func TestDrainEmptiesMembers(t *testing.T) {
	t.Parallel()
	onBoth(t, func(t *testing.T, src source) {
		for _, successors := range []bool{false, true} {
			t.Run(map[bool]string{true: "successors", false: "alone"}[successors], func(t *testing.T) {
				seen := make(chan string, 100)
				cfg := Config{
					Upstream:     []string{script(t, handsOut(seen, 60_000))},
					DrainTimeout: time.Minute,
					Successors:   successors,
				}
				if successors {
					cfg.Observers = []policy.Observer{new(recorder)}
				}

				s := start(t, cfg, src)
				member := dial(t, s)
				ask := func(request []byte, want string) {
					t.Helper()
					member.Write(request)
					if got := <-seen; got != want {
						t.Fatalf("the broker got a %s, want a %s", got, want)
					}
					if want == "end of session" {
						return
					}
					if f, err := readFrame(member); err != nil || idOf(f, true) != idOf(request, false) {
						t.Fatalf("got error %v and frame %x, want the response to the request", err, f)
					}
				}

				ask(fetchFor(1, 0, -1), "fetch")
				stopped := stopping(t.Context(), s)
				testkit.Eventually(t, "the drain begins", func() bool { return s.stage.Load() != stageServing })
				ask(fetchFor(2, 1, -1), "fetch of nothing")

				if successors {
					testkit.Eventually(t, "no new connections", func() bool { return !reachable(s) })
				} else {
					other := dial(t, s)
					other.Write(opaque(7, 10))
					if f, err := readFrame(other); err != nil || idOf(f, true) != 7 {
						t.Fatal("a new client is not served: ", err, f)
					}
				}

				ask(fetchFor(3, 2, 9), "fetch of nothing with acknowledgements")
				testkit.Eventually(t, "connections close", func() bool { return s.stage.Load() == stageClosing })
				ask(fetchFor(4, 3, -1), "end of session")

				if rest, err := closedBy(member); err != nil || len(rest) > 0 {
					t.Errorf("%d bytes, %v: want an end", len(rest), err)
				}
				if err := <-stopped; err != nil {
					t.Error(err)
				}
			})
		}
	})
}

func reachable(s *Server) bool {
	c, err := net.Dial("tcp", s.Addr())
	if err == nil {
		c.Close()
	}
	return err == nil
}

// If a member acknowledges nothing, the drain ends when its lock runs out. If the lock lasts longer than the deadline,
// the connection is cut, and the error says what will be redelivered.
func TestDrainWithoutAcknowledgement(t *testing.T) {
	t.Parallel()
	for name, lockMs := range map[string]int32{"its lock ends": 300, "the deadline comes first": 60_000} {
		t.Run(name, func(t *testing.T) {
			seen := make(chan string, 100)
			s := start(t, Config{
				Upstream:     []string{script(t, handsOut(seen, lockMs))},
				Observers:    []policy.Observer{new(recorder)},
				DrainTimeout: map[bool]time.Duration{true: time.Minute, false: 500 * time.Millisecond}[lockMs == 300],
			},
				sources["loop"])

			member := dial(t, s)
			member.Write(fetchFor(1, 0, -1))
			if _, err := readFrame(member); err != nil {
				t.Fatal(err)
			}

			err := <-stopping(t.Context(), s)
			if lockMs == 300 && err != nil {
				t.Error(err)
			}
			if lockMs != 300 && (!errors.Is(err, errDrainTimeout) ||
				!strings.HasSuffix(err.Error(),
					"1 connection; 10 records will be delivered again, in the groups g (unless this was their last delivery)")) {
				t.Error(err)
			}
		})
	}
}

// A client that holds no records cannot prolong a drain by always having another request under way, even if it claims
// to be a member.
func TestDrainWithoutPause(t *testing.T) {
	t.Parallel()
	s := start(t, Config{DrainTimeout: 20 * time.Second, Upstream: []string{script(t, answering(func(f []byte) []byte {
		if int16(f[4])<<8|int16(f[5]) == codec.KeyShareFetch {
			r := kmsg.NewPtrShareFetchResponse()
			r.SetVersion(1)
			r.ErrorCode = 30 // GROUP_AUTHORIZATION_FAILED
			return reply(r, idOf(f, false))
		}
		time.Sleep(10 * time.Millisecond)
		return echo(f)
	}))}}, nil)

	c := dial(t, s)
	c.Write(fetchFor(1, 0, -1))
	if _, err := readFrame(c); err != nil {
		t.Fatal(err)
	}

	go func() {
		for id := int32(2); ; id++ {
			if _, err := c.Write(opaque(id, 0)); err != nil {
				return
			}
			if id > 20 {
				readFrame(c)
			}
		}
	}()

	if err := <-stopping(t.Context(), s); err != nil {
		t.Error(err)
	}
}

// Before clients are turned away, a drain waits for fetches that may bring records. It does not wait for those that no
// broker serves.
func TestDrainIgnoresBadFetches(t *testing.T) {
	t.Parallel()
	early, asked := kmsg.NewPtrShareFetchRequest(), make(chan bool)
	early.GroupID, early.MemberID = kmsg.StringPtr("g"), kmsg.StringPtr("m")
	cut := fetchFor(1, 0, -1)
	cut[3] -= 8

	for name, fetch := range map[string][]byte{"version 0": request(early, 0, 1), "cut off": cut[:len(cut)-8]} {
		t.Run(name, func(t *testing.T) {
			s := start(t, Config{DrainTimeout: 20 * time.Second, Upstream: []string{script(t, func(c peer) {
				readFrame(c)
				asked <- true
				<-asked
			})}}, nil)

			c := dial(t, s)
			c.Write(fetch)
			<-asked
			stopped := stopping(t.Context(), s)
			testkit.Eventually(t, "connections close", func() bool { return s.stage.Load() == stageClosing })
			asked <- true

			if err := <-stopped; err != nil {
				t.Error(err)
			}
		})
	}
}

// The drain does not wait for a member whose broker has gone, because its locks have gone, too.
func TestDrainWithoutABroker(t *testing.T) {
	t.Parallel()
	onBoth(t, func(t *testing.T, src source) {
		t.Parallel()
		hands := handsOut(make(chan string, 100), 60_000)
		s := start(t, Config{
			Observers:    []policy.Observer{new(recorder)},
			DrainTimeout: 30 * time.Second,
			Upstream: []string{script(t, func(c peer) {
				answered := &once{peer: c}
				hands(answered)
			})},
		}, src)

		member := dial(t, s)
		member.Write(fetchFor(1, 0, -1))
		if _, err := readFrame(member); err != nil {
			t.Fatal(err)
		}
		if rest, err := closedBy(member); err != nil || len(rest) > 0 {
			t.Fatalf("%d bytes, %v: want the broker's end", len(rest), err)
		}
		if err := <-stopping(t.Context(), s); err != nil {
			t.Error(err)
		}
	})
}

// once is a broker connection that breaks after the first response.
type once struct {
	peer
	written bool
}

func (o *once) Read(p []byte) (int, error) {
	if o.written {
		return 0, io.EOF
	}
	return o.peer.Read(p)
}

func (o *once) Write(p []byte) (int, error) {
	o.written = true
	return o.peer.Write(p)
}

// Requests that are under way are answered before their connection closes. Requests that a client sends in the meantime
// reach no broker, so the client can safely repeat them.
func TestDrainAnswersPendingRequests(t *testing.T) {
	t.Parallel()
	onBoth(t, func(t *testing.T, src source) {
		asked, answer := make(chan int32, 10), make(chan bool)
		s := start(t, Config{DrainTimeout: time.Minute, Upstream: []string{script(t, answering(func(f []byte) []byte {
			asked <- idOf(f, false)
			<-answer
			return echo(f)
		}))}}, src)

		c, idle := dial(t, s), dial(t, s)
		c.Write(opaque(1, 0))
		<-asked
		stopped := stopping(t.Context(), s)

		if rest, err := closedBy(idle); err != nil || len(rest) > 0 {
			t.Errorf("%d bytes, %v: want an end", len(rest), err)
		}

		c.Write(opaque(2, 0))
		answer <- true
		if f, err := readFrame(c); err != nil || idOf(f, true) != 1 {
			t.Fatalf("got error %v and frame %x, want response 1", err, f)
		}
		if rest, err := closedBy(c); err != nil || len(rest) > 0 {
			t.Errorf("%d bytes, %v: want an end", len(rest), err)
		}
		if err := <-stopped; err != nil {
			t.Error(err)
		}

		close(asked)
		if others := slices.Collect(func(yield func(int32) bool) {
			for id := range asked {
				yield(id)
			}
		}); len(others) > 0 {
			t.Errorf("the broker got %v as well", others)
		}
	})
}

func TestDrainNamesTheMemberWhoseFetchItAwaits(t *testing.T) {
	t.Parallel()
	d := connect(t, Config{DrainTimeout: 2 * testkit.Patience}, sources["loop"])
	d.send(fetchFor(1, 0, -1))
	stopped := stopping(t.Context(), d.srv)

	const want = `"records_held":0,"group":"g","waits_for_member":"m","client_id":"test","fetch_max_wait_ms":500`
	testkit.Eventually(t, "the log has "+want, func() bool { return strings.Contains(d.log.String(), want) })
	d.answer(reply(&kmsg.ShareFetchResponse{Version: 1}, 1))
	if err := <-stopped; err != nil {
		t.Errorf("got %v after the response, want a graceful shutdown", err)
	}
}

// A program may cut a drain short by calling Shutdown again, with a context that ends sooner.
func TestShutdownMayBeCalledDuringADrain(t *testing.T) {
	t.Parallel()
	s := start(t, Config{
		Upstream:     []string{script(t, handsOut(make(chan string, 100), 600_000))},
		DrainTimeout: time.Hour,
		Successors:   true,
	}, nil)
	answerTo(dial(t, s), fetchFor(1, 0, -1))

	first := stopping(t.Context(), s)
	second, cutShort := context.WithTimeout(t.Context(), 10*drainPollInterval)
	defer cutShort()
	if err := s.Shutdown(second); !errors.Is(err, errDrainTimeout) {
		t.Errorf("the second call returns %v, want it to report the cut", err)
	}
	if err := <-first; err != nil {
		t.Errorf("the first call returns %v, want the cut reported only once", err)
	}
}
