package proxy

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus/testutil"
	"github.com/rs/zerolog"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/policy"
)

// deliversTen is a broker that delivers offsets 0 to 9 for a ShareFetch that opens a session, and answers each
// ShareAcknowledge with a code.
func deliversTen(lockMs int32, code int16) func(peer) {
	return answering(answerWithTen(lockMs, code))
}

func answerWithTen(lockMs int32, code int16) func([]byte) []byte {
	return func(f []byte) []byte {
		switch key, id := int16(f[5]), idOf(f, false); key {
		case codec.KeyShareFetch:
			part := kmsg.NewShareFetchResponseTopicPartition()
			part.AcquiredRecords = []kmsg.ShareFetchResponseTopicPartitionAcquiredRecord{{LastOffset: 9,
				DeliveryCount: 1}}
			r := kmsg.NewPtrShareFetchResponse()
			r.SetVersion(1)
			r.AcquisitionLockTimeoutMillis = lockMs
			r.Topics = []kmsg.ShareFetchResponseTopic{
				{TopicID: [16]byte{1}, Partitions: []kmsg.ShareFetchResponseTopicPartition{part}},
			}
			return reply(r, id)
		case codec.KeyShareAcknowledge:
			return shareAckReply(id, code)
		}

		return echo(f)
	}
}

func roundTrip(t *testing.T, c peer, request []byte) {
	t.Helper()
	if _, err := c.Write(request); err != nil {
		t.Fatal(err)
	}
	if _, err := readFrame(c); err != nil {
		t.Fatalf("%v, want an answer", err)
	}
}

func TestAcknowledgementsOverASecondConnection(t *testing.T) {
	t.Parallel()
	sees := &looker{seen: map[string]string{}}
	for name, chain := range map[string]*policy.Chain{
		"with a policy": chainOf(t, policy.FailForward, sees),
		"without":       nil,
	} {
		s := start(t, Config{Upstream: []string{script(t, deliversTen(60_000, 0))}, Policies: chain}, nil)
		roundTrip(t, dial(t, s), fetchFor(1, 0, -1))
		roundTrip(t, dial(t, s), shareAck(1, 1, 4))
		if held, unseen := s.leases.Held().Records, testutil.ToFloat64(s.metrics.unseenAcks); held != 6 || unseen != 0 {
			t.Errorf("%s: %d records are held, and %v requests unseen; want 6 and 0", name, held, unseen)
		}
	}

	if found := sees.seen["0/3 as 1"]; found != "count 1" {
		t.Errorf("the policy finds %q for an offset, want its first delivery", found)
	}
}

// lapseBook is an observer that passes on why leases lapse.
type lapseBook chan policy.LapseReason

func (lapseBook) Observe(*policy.Outcome)    {}
func (lapseBook) Delivered(*policy.Delivery) {}
func (b lapseBook) Lapsed(l *policy.Lapse)   { b <- l.Why }

// A lease waits for the response to its acknowledgement. That must end with the request's connection, which the lease
// outlives.
func TestLockExpiresAfterALostAcknowledgement(t *testing.T) {
	t.Parallel()
	for name, closes := range map[string]policy.Close{
		"refused by a policy": policy.CloseBefore,
		"unanswered":          policy.CloseNever,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			delivers := deliversTen(1, 0)
			first := make(chan bool, 1)
			first <- true
			broker := script(t, func(c peer) {
				select {
				case <-first:
					delivers(c)
				default:
					_, _ = readFrame(c) // and hangs up
				}
			})

			decides := fixed{decide: func(context.Context, *policy.Request) (policy.Verdict, error) {
				return policy.Verdict{Close: closes}, nil
			}}
			lapses := make(lapseBook, 10)
			s := start(t, Config{
				Upstream:  []string{broker},
				Policies:  chainOf(t, policy.FailForward, decides),
				Observers: []policy.Observer{lapses},
				Log:       zerolog.New(new(heard)),
			}, nil)

			roundTrip(t, dial(t, s), fetchFor(1, 0, -1))
			second := dial(t, s)
			second.Write(shareAck(1, 1, 4))
			_, _ = closedBy(second)

			select {
			case why := <-lapses:
				if why != policy.LockExpired {
					t.Errorf("the lease has lapsed for the reason %v, want its lock", why)
				}
			case <-time.After(testkit.Patience):
				t.Error("the lease has not lapsed, want it to end with its lock")
			}
		})
	}
}

func TestDrainKeepsTheAcknowledgingConnection(t *testing.T) {
	t.Parallel()
	withID := func(id string, frame []byte) []byte {
		copy(frame[14:], id) // as long as "test"
		return frame
	}

	for name, c := range map[string]struct {
		before []byte // what the second connection has sent
	}{
		"the same client id, before its first acknowledgement": {request(kmsg.NewPtrListGroupsRequest(), 0, 1)},
		"another client id, after one":                         {withID("acks", shareAck(1, 1, 1))},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := start(t, Config{
				Upstream:     []string{script(t, deliversTen(120_000, 0))},
				DrainTimeout: testkit.Patience,
				Successors:   true,
			}, nil)

			roundTrip(t, dial(t, s), fetchFor(1, 0, -1))
			second := dial(t, s)
			roundTrip(t, second, c.before)
			stranger := dial(t, s)
			roundTrip(t, stranger, withID("else", shareAckOf("another")))
			stopped := stopping(t.Context(), s)

			// by then, the drain has had its chance to close the second, too
			if _, err := closedBy(stranger); err != nil {
				t.Fatalf("%v, want the connection of another client closed", err)
			}

			roundTrip(t, second, shareAck(2, 2, 10))
			if err := <-stopped; err != nil {
				t.Errorf("%v, want a drain that ends with the acknowledgement", err)
			}
		})
	}
}

func shareAckOf(member string) []byte {
	return request(&kmsg.ShareAcknowledgeRequest{GroupID: new("g"), MemberID: &member, ShareSessionEpoch: 1}, 1, 1)
}

func TestUnseenAcknowledgementsWarn(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		code    int16
		fetches bool // over the same connection
		want    float64
	}{
		"the broker accepts them":                       {0, false, 2},
		"the broker refuses them":                       {kerr.GroupAuthorizationFailed.Code, false, 0},
		"a session has just opened over the connection": {0, true, 0},
	} {
		log := new(heard)
		s := start(t, Config{
			Upstream:  []string{script(t, deliversTen(60_000, c.code))},
			Observers: []policy.Observer{new(recorder)},
			Log:       zerolog.New(log).Level(zerolog.WarnLevel),
		}, nil)

		client := dial(t, s)
		if c.fetches {
			roundTrip(t, client, request(&kmsg.ShareFetchRequest{GroupID: new("g"), MemberID: new("before")}, 1, 1))
		}

		roundTrip(t, client, shareAck(2, 1, 4))
		roundTrip(t, client, shareAck(3, 2, 4))
		if got := testutil.ToFloat64(s.metrics.unseenAcks); got != c.want {
			t.Errorf("%s: %v requests are counted, want %v", name, got, c.want)
		}

		for _, word := range []string{`"client_id":"test"`, "sessionAffinity", "gets a dead letter after its last"} {
			if got := strings.Count(log.String(), word); got != min(int(c.want), 1) {
				t.Errorf("%s: the log has %s %d times, want one warning if any request is counted:\n%s",
					name, word, got, log)
			}
		}
	}
}

// A broker releases only the records of the member that has opened the latest session of a connection.
func TestLeasesOfAnEarlierMemberOutliveASharedConnection(t *testing.T) {
	t.Parallel()
	s := start(t, Config{Upstream: []string{script(t, deliversTen(60_000, 0))}}, nil)
	shared := dial(t, s)
	roundTrip(t, shared, fetchFor(1, 0, -1))
	later := fetchOf("later")
	later.ShareSessionEpoch = 0
	roundTrip(t, shared, request(later, 1, 2))
	shared.Close()
	testkit.Eventually(t, "only the first member to hold its records", func() bool {
		return s.leases.Held().Records == 10
	})
	roundTrip(t, dial(t, s), shareAck(1, 1, 4))

	if held, unseen := s.leases.Held().Records, testutil.ToFloat64(s.metrics.unseenAcks); held != 6 || unseen != 0 {
		t.Errorf("%d records are held, and %v requests unseen; want 6 and 0", held, unseen)
	}
}

func TestUnseenAcknowledgementsLongAfterASessionHasOpened(t *testing.T) {
	t.Parallel()
	now := time.Now()
	for name, c := range map[string]struct {
		firstSession time.Time
		held         []policy.Held
		want         bool
	}{
		"no session":                   {time.Time{}, nil, true},
		"a new session":                {now.Add(-time.Second), nil, false},
		"an old session":               {now.Add(-2 * reconnectGracePeriod), nil, true},
		"an old one that holds leases": {now.Add(-2 * reconnectGracePeriod), make([]policy.Held, 1), false},
	} {
		r := &requestHandler{firstSessionAt: c.firstSession}
		if got := r.mayAckUnseenRecords(&policy.Request{Received: now, Held: c.held}); got != c.want {
			t.Errorf("%s: the request is suspected: %v, want %v", name, got, c.want)
		}
	}
}

// A broker moves a session when the fetch arrives, and may answer that much later.
func TestLeasesWhileTheirSessionMoves(t *testing.T) {
	t.Parallel()
	answer := func(code int16) func(broker, client peer) {
		return func(broker, client peer) {
			broker.Write(reply(&kmsg.ShareFetchResponse{Version: 1, ErrorCode: code}, 2))
			readFrame(client)
		}
	}

	for name, c := range map[string]struct {
		then func(broker, client peer)
		want int64
	}{
		"the broker confirms it": {answer(0), 10},
		"the broker refuses it":  {answer(kerr.GroupAuthorizationFailed.Code), 0},
		"the broker hangs up":    {func(broker, _ peer) { broker.Close() }, 0},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			parked := make(chan peer, 1)
			upstream := script(t, func(broker peer) {
				answering(func(f []byte) []byte {
					if int16(f[5]) == codec.KeyShareFetch && idOf(f, false) == 2 {
						parked <- broker
						return nil
					}
					return answerWithTen(60_000, 0)(f)
				})(broker)
			})

			s := start(t, Config{Upstream: []string{upstream}}, nil)
			old, moved := dial(t, s), dial(t, s)
			roundTrip(t, old, fetchFor(1, 0, -1))

			if _, err := moved.Write(fetchFor(2, 0, -1)); err != nil {
				t.Fatal(err)
			}

			broker := <-parked
			old.Close()
			testkit.Eventually(t, "the end of the old connection", func() bool { return len(s.snapshotConns()) == 1 })
			c.then(broker, moved)
			testkit.EventuallyAll(t, func(a *testkit.Attempt) {
				if held := s.leases.Held().Records; int64(held) != c.want {
					a.Errorf("%d records are held, want %d", held, c.want)
				}
			})
		})
	}
}

func TestDrainWaitsForRecordsOfAClosedConnection(t *testing.T) {
	t.Parallel()
	for _, successors := range []bool{false, true} {
		deliver := answerWithTen(120_000, 0)
		upstream := script(t, answering(func(f []byte) []byte {
			if int16(f[5]) == codec.KeyShareFetch && idOf(f, false) == 1 {
				return reply(&kmsg.ShareFetchResponse{Version: 1}, 1)
			}
			return deliver(f)
		}))

		s := start(t, Config{Upstream: []string{upstream}, DrainTimeout: testkit.Patience, Successors: successors}, nil)
		owner, fetcher := dial(t, s), dial(t, s)
		roundTrip(t, owner, fetchFor(1, 0, -1))
		roundTrip(t, fetcher, fetchFor(2, 1, -1))
		fetcher.Close()
		testkit.Eventually(t, "the end of the fetching connection", func() bool { return len(s.snapshotConns()) == 1 })

		if !s.anyMemberHoldsRecords() {
			t.Fatal("the drain would not wait, want it to wait for the records of the session")
		}

		stopped := stopping(t.Context(), s)
		roundTrip(t, owner, shareAck(3, 2, 10))
		if err := <-stopped; err != nil {
			t.Errorf("%v, want a drain that ends with the acknowledgement", err)
		}
	}
}

// A member that fetches through the next replica must not acknowledge through this one.
func TestDrainClosesTheAcknowledgingConnectionFirst(t *testing.T) {
	t.Parallel()
	deliver := answerWithTen(120_000, 0)
	upstream := script(t, answering(func(f []byte) []byte {
		if id := idOf(f, false); int16(f[5]) == codec.KeyShareFetch && id > 1 {
			return reply(&kmsg.ShareFetchResponse{Version: 1}, id)
		}
		return deliver(f)
	}))

	s := start(t, Config{Upstream: []string{upstream}, DrainTimeout: testkit.Patience, Successors: true}, nil)
	fetching, acknowledging := dial(t, s), dial(t, s)
	roundTrip(t, fetching, fetchFor(1, 0, -1))
	roundTrip(t, acknowledging, shareAck(1, 1, 1))
	stopped := stopping(t.Context(), s)
	testkit.Eventually(t, "the last stage of the drain", func() bool { return s.stage.Load() == stageClosing })
	roundTrip(t, acknowledging, shareAck(2, 2, 10))

	isServed := func(c peer, request []byte) bool {
		_, _ = c.Write(request) // the read tells of a close
		_, err := readFrame(c)
		return err == nil
	}

	for epoch := int32(3); isServed(fetching, fetchFor(epoch, epoch, -1)); epoch++ {
	}
	if isServed(acknowledging, shareAck(3, 1, 1)) {
		t.Error("the second connection outlasts that of the fetches, want it closed before")
	}
	if err := <-stopped; err != nil {
		t.Errorf("%v, want a clean drain", err)
	}
}

func TestRefusalInASessionWithTwoConnectionsWarns(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		code   int16
		second bool
		want   int
	}{
		"out of order":   {kerr.InvalidShareSessionEpoch.Code, true, 1},
		"session closed": {kerr.ShareSessionNotFound.Code, true, 1},
		"another error":  {kerr.GroupAuthorizationFailed.Code, true, 0},
		"one connection": {kerr.InvalidShareSessionEpoch.Code, false, 0},
	} {
		deliver := answerWithTen(60_000, 0)
		upstream := script(t, answering(func(f []byte) []byte {
			if int16(f[5]) == codec.KeyShareFetch && idOf(f, false) == 3 {
				return reply(&kmsg.ShareFetchResponse{Version: 1, ErrorCode: c.code}, 3)
			}
			return deliver(f)
		}))

		log := new(heard)
		chain := chainOf(t, policy.FailForward, &looker{seen: map[string]string{}})
		s := start(t, Config{
			Upstream: []string{upstream},
			Policies: chain,
			Log:      zerolog.New(log).Level(zerolog.WarnLevel),
		}, nil)

		fetching := dial(t, s)
		acknowledging := fetching
		if c.second {
			acknowledging = dial(t, s)
		}

		roundTrip(t, fetching, fetchFor(1, 0, -1))
		roundTrip(t, acknowledging, shareAck(2, 1, 4))
		roundTrip(t, fetching, fetchFor(3, 2, -1))

		if got := strings.Count(log.String(), "several connections"); got != c.want {
			t.Errorf("%s: %d warnings, want %d:\n%s", name, got, c.want, log)
		}
	}
}

// givenBackWatcher is a policy that notes whether a rule would take the acknowledged records for given back by a
// library.
type givenBackWatcher struct{ atomic.Bool }

func (*givenBackWatcher) Name() string          { return "watcher" }
func (*givenBackWatcher) Traits() policy.Traits { return policy.Traits{Records: true} }

func (w *givenBackWatcher) Decide(_ context.Context, r *policy.Request) (policy.Verdict, error) {
	for _, p := range r.Partitions {
		left := r.Leases.LeftSession(policy.PartitionID{Topic: p.TopicID, Index: p.Index})
		w.Store(left.After(p.Acquired[0].Acquired))
	}
	return policy.Verdict{}, nil
}

func TestRecordsOfAWarmUpMayBeGivenBack(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		epoch, waitMs int32
		want          bool
	}{
		"it opens the session, and does not wait": {0, 0, true},
		"it opens the session, and waits":         {0, 500, false},
		"a later fetch that does not wait":        {1, 0, false},
	} {
		givenBack := new(givenBackWatcher)
		s := start(t, Config{
			Upstream: []string{script(t, deliversTen(60_000, 0))},
			Policies: chainOf(t, policy.FailForward, givenBack),
		}, nil)

		fetch := fetchOf("g")
		fetch.ShareSessionEpoch, fetch.MaxWaitMillis = c.epoch, c.waitMs
		roundTrip(t, dial(t, s), request(fetch, 1, 1))
		roundTrip(t, dial(t, s), shareAck(2, 2, 4))

		if got := givenBack.Load(); got != c.want {
			t.Errorf("%s: the records count as given back: %v, want %v", name, got, c.want)
		}
	}
}
