package proxy

import (
	"errors"
	"net"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/rs/zerolog"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/internal/kafka/failover"
	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/proxy/internal/admission"
	"github.com/ackproxy/ackproxy/proxy/internal/topology"
)

// mortalBroker returns the address of an embedded broker, and a function that drops its packets.
func mortalBroker(t *testing.T) (addr string, silence func() (restore func())) {
	var network testkit.Network
	addr = testkit.Broker(t, kfake.ListenFn(network.Listen)).ListenAddrs()[0]
	return addr, func() func() { return network.Silence(t, addr) }
}

func isAnswered(c net.Conn) bool {
	c.Write(request(kmsg.NewPtrApiVersionsRequest(), 0, 1))
	_, err := readFrame(c)
	return err == nil
}

// servedClient returns a client that has got a response. With a short dial_timeout, a busy machine may refuse some.
func servedClient(t *testing.T, s *Server) (c net.Conn) {
	t.Helper()
	testkit.Eventually(t, "an answer", func() bool {
		next, err := net.Dial("tcp", s.Addr())
		if err != nil {
			return false
		}
		t.Cleanup(func() { next.Close() })
		next.SetDeadline(time.Now().Add(testkit.Patience))
		c = next
		return isAnswered(c)
	})
	return c
}

func TestSilentBrokerIsNotDialledAgain(t *testing.T) {
	t.Parallel()
	addr, silence := mortalBroker(t)
	s := start(t, Config{Upstream: []string{addr}, DialTimeout: 500 * time.Millisecond}, nil)
	earlier := servedClient(t, s)
	restore := silence()

	if isAnswered(dial(t, s)) {
		t.Fatal("the broker is not silent")
	}
	if _, err := s.topology.Dial(s.topology.Route(topology.BootstrapNode), &admission.Anonymous); !errors.Is(err,
		failover.ErrUnreachable) {
		t.Errorf("the next client waits for its own dial: %v", err)
	}

	restore()
	servedClient(t, s)
	if !isAnswered(earlier) {
		t.Error("the proxy has ended a connection that would have outlived the outage")
	}
}

func TestOneBootstrapAddressIsEnough(t *testing.T) {
	t.Parallel()
	silent, frozen := testkit.DeadAddresses(t)
	addr, _ := mortalBroker(t)
	s := start(t, Config{Upstream: []string{silent, frozen, addr}, DialTimeout: time.Hour}, nil)
	for range 6 {
		if !isAnswered(dial(t, s)) {
			t.Fatal("a client was sent to a dead address")
		}
	}
}

func TestKnownBrokerStandsInForBootstrap(t *testing.T) {
	t.Parallel()
	silent, _ := testkit.DeadAddresses(t)
	addr, _ := mortalBroker(t)
	s := start(t, Config{Upstream: []string{silent}, Nodes: map[int32]string{0: addr}, DialTimeout: time.Second}, nil)
	c := servedClient(t, s)
	s.closeReroutedConns()
	if !isAnswered(c) {
		t.Error("the connection counts as misrouted")
	}
}

func awaitRequest(t *testing.T, s *Server) {
	t.Helper()
	testkit.Eventually(t, "the request", func() bool {
		return slices.ContainsFunc(s.snapshotConns(), func(c *conn) bool { return c.inFlight.hasAcquiringFetch() })
	})
}

func TestDrainGivesUpSilentBroker(t *testing.T) {
	t.Parallel()
	addr, silence := mortalBroker(t)
	seen := new(recorder)
	s := start(t, Config{
		Upstream:     []string{addr},
		DialTimeout:  time.Second,
		DrainTimeout: testkit.Patience,
		Observers:    []policy.Observer{seen},
	}, nil)

	member := servedClient(t, s)
	silence()
	member.Write(fetchFor(2, 1, 9))
	awaitRequest(t, s)

	if err := s.Shutdown(t.Context()); err != nil {
		t.Error(err)
	}
	if all := seen.seen(); len(all) != 1 || all[0].Reply.State != policy.Lost {
		t.Errorf("the acknowledgement is not reported as unanswered: %+v", all)
	}
}

// Of two clients that have left during a long poll, only the one with acknowledgements is waited for.
func TestDrainAndClientsThatHaveLeft(t *testing.T) {
	t.Parallel()
	due := make(chan struct{})
	fetches := make(chan struct{}, 2)
	broker := script(t, answering(func(f []byte) []byte {
		fetches <- struct{}{}
		select {
		case <-due:
		case <-t.Context().Done():
		}
		return reply(&kmsg.ShareFetchResponse{Version: 1}, idOf(f, false))
	}))

	seen := new(recorder)
	s := start(t, Config{
		Upstream:     []string{broker},
		DialTimeout:  time.Hour,
		DrainTimeout: time.Hour,
		Observers:    []policy.Observer{seen},
	}, nil)

	for _, acked := range []int64{-1, 9} {
		member := dial(t, s)
		member.Write(fetchFor(1, 1, acked))
		<-fetches
		member.Close()
	}

	stopped := stopping(t.Context(), s)
	testkit.Eventually(t, "the end of the plain fetch", func() bool { return len(s.snapshotConns()) == 1 })
	close(due)

	err := <-stopped
	if all := seen.seen(); err != nil || len(all) != 1 || all[0].Reply.State != policy.Answered {
		t.Errorf("the verdict is missing: %+v, %v", all, err)
	}
}

func TestOnlyDeadPeersAreEnded(t *testing.T) {
	t.Parallel()
	const longPoll, large = 1, 2
	due := make(chan struct{})
	broker := script(t, answering(func(f []byte) []byte {
		switch idOf(f, false) {
		case longPoll:
			select {
			case <-due:
			case <-t.Context().Done():
			}
		case large:
			return opaqueReply(large, 16<<20)
		}
		return echo(f)
	}))

	impatient := func(s *Server) { s.deadPeerTimeout = time.Second }
	s := start(t, Config{Upstream: []string{broker}}, impatient)
	idle, polling, notReading, vanished := dial(t, s), dial(t, s), dial(t, s), dial(t, s)
	testkit.Eventually(t, "all clients", func() bool { return len(s.snapshotConns()) == 4 })
	polling.Write(opaque(longPoll, 1))
	notReading.Write(opaque(large, 1))
	vanished.(*net.TCPConn).SetLinger(0)
	testkit.DropPackets(t, vanished.(syscall.Conn))
	vanished.Write(opaque(3, 1))

	addr, silence := mortalBroker(t)
	other := start(t, Config{Upstream: []string{addr}}, impatient)
	orphan := servedClient(t, other)
	silence()
	orphan.Write(opaque(3, 1))
	orphan.Close()
	testkit.Eventually(t, "the end of the dead broker's connection", func() bool {
		return len(other.snapshotConns()) == 0
	})
	testkit.Eventually(t, "the end of the dead client's connection", func() bool { return len(s.snapshotConns()) < 4 })

	close(due)
	idle.Write(opaque(3, 1))
	for name, c := range map[string]peer{"idle": idle, "polling": polling, "not reading": notReading} {
		if _, err := readFrame(c); err != nil {
			t.Errorf("%s connection: got %v, want it to stay open", name, err)
		}
	}
}

// holdingMember returns a member that holds records of a broker on the network. The broker serves only that connection,
// and answers no further request.
func holdingMember(t *testing.T, network *testkit.Network, cfg Config) (s *Server, member net.Conn) {
	ln, err := network.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}

	t.Cleanup(func() { ln.Close() })
	cfg.Upstream = []string{ln.Addr().String()}
	cfg.DrainTimeout = testkit.Patience
	s = start(t, cfg, func(s *Server) { s.cfg.DialTimeout = time.Second }) // for the drain alone
	member = dial(t, s)

	socket, err := ln.Accept()
	if err != nil {
		t.Fatal(err)
	}

	tokens := make(chan struct{}, 1)
	t.Cleanup(func() { close(tokens) })
	t.Cleanup(func() { socket.Close() })
	go handsOut(make(chan string, 10), 600_000)(gated{socket.(*net.TCPConn), tokens})
	tokens <- struct{}{}
	answerTo(member, fetchFor(1, 0, -1))
	return s, member
}

// gated takes a token for each write.
type gated struct {
	*net.TCPConn
	tokens <-chan struct{}
}

func (g gated) Write(p []byte) (int, error) {
	<-g.tokens
	return g.TCPConn.Write(p)
}

func TestDrainNeedsEvidenceFromTheConnection(t *testing.T) {
	t.Parallel()
	group, id := "g", "m"
	longPoll := &kmsg.ShareFetchRequest{GroupID: &group, MemberID: &id, ShareSessionEpoch: 1, MaxWaitMillis: 600_000,
		Topics: []kmsg.ShareFetchRequestTopic{{Partitions: make([]kmsg.ShareFetchRequestTopicPartition, 1)}}}
	for name, pending := range map[string][]byte{"the member works": nil, "a long poll": request(longPoll, 1, 2)} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s, member := holdingMember(t, new(testkit.Network), Config{})
			c := s.snapshotConns()[0]
			member.Write(pending)
			stopping(t.Context(), s)
			testkit.Eventually(t, "a long silence", func() bool {
				return c.broker.health.SuspectedFor() > 2*s.cfg.DialTimeout
			})
			if err := c.link.Err(); err != nil {
				t.Error(err)
			}
		})
	}
}

func TestDrainOwnsItsCuts(t *testing.T) {
	t.Parallel()
	for name, silent := range map[string]bool{"a silent broker, and an idle member": true, "a frozen broker": false} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var network testkit.Network
			log, book := new(heard), new(lapseReason)

			s, member := holdingMember(t, &network, Config{Log: zerolog.New(log), Observers: []policy.Observer{book}})
			if silent {
				network.Silence(t, s.cfg.Upstream[0])
			} else {
				member.Write(fetchFor(2, 1, -1))
			}

			err := s.Shutdown(t.Context())
			if err != nil || book.why != policy.ProxyStopped || !strings.Contains(log.String(), "ackproxy has cut") {
				t.Errorf("got error %v and lapse reason %v, want nil, ProxyStopped and the cut logged\n%s",
					err, book.why, log)
			}
		})
	}
}

type lapseReason struct {
	recorder
	why policy.LapseReason
}

func (*lapseReason) Delivered(*policy.Delivery) {}
func (r *lapseReason) Lapsed(l *policy.Lapse)   { r.why = l.Why }

func TestDrainDoesNotCountItsOwnPause(t *testing.T) {
	t.Parallel()
	s, member := holdingMember(t, new(testkit.Network), Config{})
	member.Write(fetchFor(2, 1, 9))
	awaitRequest(t, s)
	conns := s.snapshotConns()
	watch := newDrainWatch(time.Nanosecond)
	watch.closeStalledConns(time.Now(), conns)
	watch.closeStalledConns(time.Now().Add(time.Hour), conns)
	if err := conns[0].link.Err(); err != nil {
		t.Error(err)
	}
}
