package proxy

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/rs/zerolog"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/proxy/internal/relay"
)

// ordersID is the topic of shareAck.
var ordersID = codec.UUID{1}

// dialogue is one connection through a proxy. The test plays both the client and the broker.
type dialogue struct {
	*testing.T
	srv            *Server
	client, broker peer
	log            *heard
}

// newDialogue returns a connection whose broker has offered the versions of Kafka 4.4.
func newDialogue(t *testing.T, cfg Config, src source) *dialogue {
	t.Helper()
	d := connect(t, cfg, src)
	versions := kmsg.NewPtrApiVersionsResponse()
	versions.ApiKeys = []kmsg.ApiVersionsResponseApiKey{{ApiKey: codec.KeyMetadata, MaxVersion: 13}}
	d.exchange(request(kmsg.NewPtrApiVersionsRequest(), 0, 1), reply(versions, 1))
	return d
}

// connect returns a connection on which nothing was sent yet.
func connect(t *testing.T, cfg Config, src source) *dialogue {
	t.Helper()
	d := &dialogue{T: t, log: &heard{}}
	accepted := make(chan peer, 1)
	cfg.Upstream = []string{script(t, func(c peer) {
		accepted <- c
		<-t.Context().Done()
	})}

	cfg.Log = zerolog.New(d.log).Level(zerolog.InfoLevel)
	d.srv = start(t, cfg, src)
	d.client = dial(t, d.srv)
	d.broker = <-accepted
	d.broker.SetDeadline(time.Now().Add(time.Minute))
	return d
}

func (d *dialogue) write(to peer, frame []byte) {
	d.Helper()
	if _, err := to.Write(frame); err != nil {
		d.Fatal(err)
	}
}

// expect reads the next frame, which must be want.
func (d *dialogue) expect(at peer, want []byte) {
	d.Helper()
	got, err := readFrame(at)
	if err != nil || !bytes.Equal(got, want) {
		d.Fatalf("got %.80x, %v; want %.80x", got, err, want)
	}
}

// send passes a request to the broker, with nothing before it.
func (d *dialogue) send(request []byte) {
	d.Helper()
	d.write(d.client, request)
	d.expect(d.broker, request)
}

// answer passes a response to the client, with nothing before it.
func (d *dialogue) answer(answer []byte) {
	d.Helper()
	go d.broker.Write(answer) // a large one needs its reader; expect reports a failure
	d.expect(d.client, answer)
}

func (d *dialogue) exchange(request, answer []byte) {
	d.Helper()
	d.send(request)
	d.answer(answer)
}

// expectLookup reads the proxy's own request, and returns a response that names all its topics.
func (d *dialogue) expectLookup(ids ...codec.UUID) (answer *kmsg.MetadataResponse) {
	d.Helper()
	question := kmsg.NewPtrMetadataRequest()
	answer = &kmsg.MetadataResponse{
		Version: 12,
		Brokers: []kmsg.MetadataResponseBroker{{NodeID: 1, Host: "secret", Port: 9092}},
	}

	for _, id := range ids {
		question.Topics = append(question.Topics, kmsg.MetadataRequestTopic{TopicID: id})
		answer.Topics = append(answer.Topics, kmsg.MetadataResponseTopic{
			TopicID: id,
			Topic:   new(fmt.Sprint("topic-", id[0])),
		})
	}

	d.expect(d.broker, request(question, 12, -1))
	return answer
}

func (d *dialogue) awaitName(id codec.UUID) {
	d.Helper()
	testkit.Eventually(d.T, "the name", func() bool {
		name, _ := d.srv.TopicName(id)
		return name == fmt.Sprint("topic-", id[0])
	})
}

// delivery returns the response to a ShareFetch v2 that delivers offset 0 of each topic, with so many bytes of records.
func delivery(size int, ids ...codec.UUID) *kmsg.ShareFetchResponse {
	m := &kmsg.ShareFetchResponse{Version: 2, AcquisitionLockTimeoutMillis: 600_000}
	for _, id := range ids {
		m.Topics = append(m.Topics, kmsg.ShareFetchResponseTopic{
			TopicID: id,
			Partitions: []kmsg.ShareFetchResponseTopicPartition{{
				Records:         make([]byte, size),
				AcquiredRecords: []kmsg.ShareFetchResponseTopicPartitionAcquiredRecord{{DeliveryCount: 1}},
			}},
		})
	}
	return m
}

// topicsSeen is a policy that reports the name of the last topic of each request.
func topicsSeen(t *testing.T) (*policy.Chain, <-chan string) {
	names := make(chan string, 10)
	return chainOf(t, policy.FailClose, fixed{
		decide: func(_ context.Context, r *policy.Request) (policy.Verdict, error) {
			names <- r.Partitions[len(r.Partitions)-1].Topic
			return policy.Verdict{}, nil
		},
	}), names
}

// The proxy asks while the client is silent, only once, and the client gets nothing of it.
func TestLookupOfTopicNames(t *testing.T) {
	t.Parallel()
	onBoth(t, func(t *testing.T, src source) {
		d := newDialogue(t, Config{}, src)
		d.exchange(shareFetch(2, 0), reply(delivery(0, ordersID), 2))
		d.write(d.broker, reply(d.expectLookup(ordersID), -1))
		d.awaitName(ordersID)
		d.exchange(shareAck(3, 1, 1), shareAckReply(3, 0))
		d.exchange(opaque(4, 0), opaqueReply(4, 0))

		// Neither answer fits the buffer.
		large := codec.UUID{2}
		d.exchange(shareFetch(5, 2), reply(delivery(1<<20, large), 5))
		answer := d.expectLookup(large)
		answer.Topics[0].Partitions = make([]kmsg.MetadataResponseTopicPartition, 10_000)
		d.write(d.broker, reply(answer, -1))
		d.awaitName(large)
		d.exchange(opaque(6, 0), opaqueReply(6, 0))
	})
}

func TestLookupOfManyTopics(t *testing.T) {
	t.Parallel()
	d := newDialogue(t, Config{}, nil)
	var ids []codec.UUID
	for i := range idsPerLookup + 3 {
		ids = append(ids, codec.UUID{byte(i + 1)})
	}

	d.exchange(shareFetch(2, 0), reply(delivery(0, ids...), 2))
	d.write(d.broker, reply(d.expectLookup(ids[:idsPerLookup]...), -1))
	d.write(d.broker, reply(d.expectLookup(ids[idsPerLookup:]...), -1))

	for _, id := range ids {
		d.awaitName(id)
	}
}

// An id that only the client has named causes no request, and no wait.
func TestNoLookupForClaims(t *testing.T) {
	t.Parallel()
	chain, names := topicsSeen(t)
	d := newDialogue(t, Config{Policies: chain}, nil)
	for _, refusal := range []*kerr.Error{kerr.UnknownTopicID, kerr.TopicAuthorizationFailed,
		kerr.UnknownTopicOrPartition, kerr.InvalidRequest} {
		d.exchange(shareAck(2, 1, 1), shareAckReply(2, refusal.Code))
		<-names
		fetched := delivery(0, ordersID)
		fetched.Topics[0].Partitions[0] = kmsg.ShareFetchResponseTopicPartition{ErrorCode: refusal.Code}
		d.exchange(shareFetch(3, 1), reply(fetched, 3))
		fetched.Topics[0].Partitions[0] = kmsg.ShareFetchResponseTopicPartition{AcknowledgeErrorCode: refusal.Code}
		d.exchange(shareFetch(3, 1), reply(fetched, 3))
	}

	d.exchange(shareAck(4, 1, 1),
		reply(&kmsg.ShareAcknowledgeResponse{Version: 1, ErrorCode: kerr.ShareSessionNotFound.Code}, 4))
	d.exchange(shareAck(5, 1, 1), shareAckReply(5, 0))
	d.expectLookup(ordersID)
}

// Brokers close the connection if they do not know a version.
func TestNoLookupWithoutVersion(t *testing.T) {
	t.Parallel()
	for _, offered := range []kmsg.ApiVersionsResponseApiKey{{MaxVersion: 11}, {MinVersion: 14, MaxVersion: 14}} {
		d := connect(t, Config{}, nil)
		d.srv.topology.Names.RecordMetadataVersions(offered.MinVersion, offered.MaxVersion)
		d.exchange(shareFetch(2, 0), reply(delivery(0, ordersID), 2))
		d.exchange(shareAck(3, 1, 1), shareAckReply(3, 0))
		if d.srv.ExpectsTopicName(ordersID) {
			t.Error("ExpectsTopicName() = true without a Metadata version, want false")
		}
	}
}

// The client acknowledges before the broker has answered the lookup. The policy must still get the name.
func TestPoliciesWaitForTopicNames(t *testing.T) {
	t.Parallel()
	onBoth(t, func(t *testing.T, src source) {
		chain, names := topicsSeen(t)
		d := newDialogue(t, Config{Policies: chain}, src)
		d.exchange(shareFetch(2, 0), reply(delivery(0, ordersID), 2))
		answer := d.expectLookup(ordersID)
		lookup := d.srv.snapshotConns()[0].topicLookup.Load()
		lookup.deadline = time.Now().Add(time.Minute) // a busy machine must not end the wait
		d.srv.snapshotConns()[0].topicLookup.Store(lookup)
		ack := shareAckOfTopics(4, 1, 1, codec.UUID{0, 1}, ordersID) // only the second topic is being looked up
		d.write(d.client, append(opaque(3, 0), ack...))
		d.expect(d.broker, opaque(3, 0)) // it is flushed when the wait begins
		d.write(d.broker, reply(answer, -1))
		d.expect(d.broker, ack)

		if name := <-names; name != "topic-1" {
			t.Errorf("topic name for the policy: got %q, want topic-1", name)
		}

		d.answer(opaqueReply(3, 0))
		d.answer(shareAckReply(4, 0))
	})
}

func TestPoliciesWaitForABoundedTime(t *testing.T) {
	t.Parallel()
	chain, names := topicsSeen(t)
	d := newDialogue(t, Config{Policies: chain}, nil)
	d.exchange(shareFetch(2, 0), reply(delivery(0, ordersID), 2))
	answer := d.expectLookup(ordersID)
	d.send(shareAck(3, 1, 1))
	if name := <-names; name != "" {
		t.Errorf("topic name for the policy: got %q, want none", name)
	}
	d.write(d.broker, reply(answer, -1))
	d.answer(shareAckReply(3, 0))
}

// A client may have Read without Describe. The proxy says so, and does not ask with every request.
func TestLookupRefused(t *testing.T) {
	t.Parallel()
	denied := &kmsg.MetadataResponse{
		Version: 12,
		Topics:  []kmsg.MetadataResponseTopic{{TopicID: ordersID, ErrorCode: kerr.TopicAuthorizationFailed.Code}},
	}

	for name, answer := range map[string][]byte{"denied": reply(denied, -1), "unreadable": opaqueReply(-1, 3)} {
		t.Run(name, func(t *testing.T) {
			chain, _ := topicsSeen(t)
			d := newDialogue(t, Config{Policies: chain}, nil)
			d.exchange(shareFetch(2, 0), reply(delivery(0, ordersID), 2))
			d.expectLookup(ordersID)

			if !d.srv.ExpectsTopicName(ordersID) {
				t.Error("ExpectsTopicName() = false during the lookup, want true")
			}

			d.write(d.broker, answer)
			for id := range int32(3) {
				d.exchange(shareAck(id, 1, 1), shareAckReply(id, 0))
			}

			if d.srv.ExpectsTopicName(ordersID) || strings.Count(d.log.String(), "allow Describe") != 1 {
				t.Errorf("ExpectsTopicName() = %v, want false and one warning\n%s",
					d.srv.ExpectsTopicName(ordersID), d.log)
			}
		})
	}
}

// The response loop must not write while the request loop may be writing, or while a login is under way. Then the
// lookup goes ahead of the next share request, or follows a later answer.
func TestLookupFindsItsMoment(t *testing.T) {
	t.Parallel()
	delivered := reply(delivery(0, ordersID), 2)
	throttled := delivery(0, ordersID)
	throttled.ThrottleMillis = 3_600_000

	login := func(d *dialogue, lifetimeMs int64) {
		d.exchange(request(&kmsg.SASLHandshakeRequest{Mechanism: "PLAIN"}, 1, 8),
			reply(&kmsg.SASLHandshakeResponse{Version: 1}, 8))
		d.exchange(request(&kmsg.SASLAuthenticateRequest{SASLAuthBytes: []byte("\x00alice\x00secret")}, 2, 9),
			reply(&kmsg.SASLAuthenticateResponse{Version: 2, SessionLifetimeMillis: lifetimeMs}, 9))
	}

	aheadOfNext := func(d *dialogue) {
		d.write(d.client, shareAck(20, 1, 1))
		answer := d.expectLookup(ordersID)
		d.expect(d.broker, shareAck(20, 1, 1))
		d.write(d.broker, reply(answer, -1))
		d.awaitName(ordersID)
	}

	for name, play := range map[string]func(d *dialogue){
		"behind a request that still streams": func(d *dialogue) {
			d.send(shareFetch(2, 0))
			streaming := opaque(3, 1000)
			d.write(d.client, streaming[:500])

			if _, err := io.ReadFull(d.broker, make([]byte, 500)); err != nil {
				d.Fatal(err)
			}

			d.answer(delivered)
			d.write(d.client, streaming[500:])
			rest := make([]byte, len(streaming)-500)
			if _, err := io.ReadFull(d.broker, rest); err != nil || !bytes.Equal(rest, streaming[500:]) {
				d.Fatalf("the request was interrupted: %v", err)
			}

			d.answer(opaqueReply(3, 0))
			d.expectLookup(ordersID)
		},
		"a client that always has a request under way": func(d *dialogue) {
			d.send(shareFetch(2, 0))
			d.send(opaque(3, 0))
			d.answer(delivered)
			d.write(d.client, shareAck(20, 1, 1))
			d.expectLookup(ordersID)
			d.expect(d.broker, shareAck(20, 1, 1))
		},
		"a Produce that gets no answer": func(d *dialogue) {
			d.send(request(&kmsg.ProduceRequest{Acks: 0}, 9, 7))
			d.exchange(shareFetch(2, 0), delivered)
			d.send(request(&kmsg.ProduceRequest{Acks: 0}, 9, 7))
			aheadOfNext(d)
		},
		"a session that lasts": func(d *dialogue) {
			login(d, 3_600_000)
			d.exchange(shareFetch(2, 0), delivered)
			d.expectLookup(ordersID)
		},
		"a session that expires": func(d *dialogue) {
			login(d, 500)
			d.exchange(shareFetch(2, 0), delivered)
			login(d, 500)
			aheadOfNext(d)
		},
		"a session that expires while the broker throttles": func(d *dialogue) {
			login(d, 3_600_000)
			d.exchange(shareFetch(2, 0), reply(throttled, 2))
			login(d, 3_600_000)
			aheadOfNext(d)
		},
		"a login that is under way": func(d *dialogue) {
			d.send(shareFetch(2, 0))
			d.send(request(&kmsg.SASLHandshakeRequest{Mechanism: "PLAIN"}, 1, 8))
			d.answer(delivered)
			d.answer(reply(&kmsg.SASLHandshakeResponse{Version: 1}, 8))
			d.exchange(request(&kmsg.SASLAuthenticateRequest{}, 2, 9),
				reply(&kmsg.SASLAuthenticateResponse{Version: 2}, 9))
			aheadOfNext(d)
		},
	} {
		t.Run(name, func(t *testing.T) {
			onBoth(t, func(t *testing.T, src source) { play(newDialogue(t, Config{}, src)) })
		})
	}
}

// A lookup after half a request would complete it, and the broker would serve what no policy has seen.
func TestNoLookupAfterHalfARequest(t *testing.T) {
	t.Parallel()
	onBoth(t, func(t *testing.T, src source) {
		d := newDialogue(t, Config{}, src)
		d.send(shareFetch(2, 0))
		half := shareAck(3, 1, 1)[:30]
		d.write(d.client, half)
		d.client.CloseWrite()

		if _, err := io.ReadFull(d.broker, make([]byte, len(half))); err != nil {
			t.Fatal(err)
		}
		if !d.srv.snapshotConns()[0].inFlight.forbidsOwn() {
			t.Error("the proxy may still send a request")
		}
		if rest, _ := closedBy(d.broker); len(rest) > 0 {
			t.Errorf("the broker got %x, want no further bytes", rest)
		}
	})
}

func (q *inFlightQueue) forbidsOwn() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.internalDisabled
}

// A drain waits for the response to a lookup, so that the last lines get their names.
func TestLookupDuringADrain(t *testing.T) {
	t.Parallel()
	onBoth(t, func(t *testing.T, src source) {
		d := newDialogue(t, Config{Successors: true}, src)
		d.send(shareAck(2, 1, 1))
		drained := make(chan error, 1)
		go func() { drained <- d.srv.Shutdown(context.Background()) }()
		testkit.Eventually(t, "the drain", func() bool { return d.srv.stage.Load() == stageClosing })
		d.answer(shareAckReply(2, 0))
		d.write(d.broker, reply(d.expectLookup(ordersID), -1))
		d.awaitName(ordersID)
		d.client.Close()
		d.broker.Close()

		if err := <-drained; err != nil {
			t.Error(err)
		}
	})
}

// produceWatcher is a guest that reports the topics of Produce requests.
type produceWatcher struct {
	fixed
	names chan string
}

func (produceWatcher) Intercepts(key int16) bool { return key == codec.KeyProduce }

func (w produceWatcher) Intercept(_ *policy.Request, targets []policy.Target) policy.Interception {
	w.names <- targets[0].Topic
	return policy.Interception{}
}

// Producers name topics by id, too. Their names are looked up only while faults need them.
func TestLookupForProducers(t *testing.T) {
	t.Parallel()
	chain, err := policy.NewChain()
	if err != nil {
		t.Fatal(err)
	}

	d := newDialogue(t, Config{Policies: chain}, nil)
	produce := request(&kmsg.ProduceRequest{
		Acks: -1,
		Topics: []kmsg.ProduceRequestTopic{
			{TopicID: ordersID, Partitions: make([]kmsg.ProduceRequestTopicPartition, 1)},
		},
	}, 13, 2)

	produced := reply(&kmsg.ProduceResponse{Version: 13, Topics: []kmsg.ProduceResponseTopic{{
		TopicID: ordersID, Partitions: []kmsg.ProduceResponseTopicPartition{kmsg.NewProduceResponseTopicPartition()},
	}}}, 2)
	d.exchange(produce, produced)
	d.exchange(produce, produced)

	watcher := produceWatcher{names: make(chan string, 2)}
	if _, err := chain.Invite(policy.Member{Policy: watcher}); err != nil {
		t.Fatal(err)
	}

	d.exchange(produce, produced)
	<-watcher.names
	d.write(d.broker, reply(d.expectLookup(ordersID), -1))
	d.awaitName(ordersID)
	d.exchange(produce, produced)

	if name := <-watcher.names; name != "topic-1" {
		t.Errorf("topic name for the interceptor: got %q, want topic-1", name)
	}
}

// Both loops write to the broker. Whatever the client's timing, the broker gets whole frames, the client gets exactly
// its own responses in order, and every name is learnt.
func TestLookupsAmongPipelinedRequests(t *testing.T) {
	t.Parallel()
	const requests = 120
	idAt := func(n int32) codec.UUID { return codec.UUID{byte(n), byte(n >> 8), 1} }
	answerTo := func(frame []byte) []byte {
		h, body, _, _ := codec.DecodeRequestHeader(frame, 0)
		switch h.APIKey {
		case codec.KeyShareFetch:
			return reply(delivery(0, idAt(h.CorrelationID)), h.CorrelationID)
		case codec.KeyMetadata:
			question := &kmsg.MetadataRequest{Version: h.APIVersion}
			if err := question.ReadFrom(frame[body:]); err != nil {
				t.Error(err)
			}
			answer := &kmsg.MetadataResponse{Version: h.APIVersion}
			for _, topic := range question.Topics {
				answer.Topics = append(answer.Topics,
					kmsg.MetadataResponseTopic{TopicID: topic.TopicID, Topic: new("a name")})
			}
			return reply(answer, h.CorrelationID)
		}

		if !bytes.Equal(frame, opaque(h.CorrelationID, len(frame)-14)) {
			t.Errorf("the broker got %.80x, want the client's request unchanged", frame)
		}
		return echo(frame)
	}

	onBoth(t, func(t *testing.T, src source) {
		s := start(t, Config{Upstream: []string{script(t, answering(answerTo))}, MaxInFlight: 3}, src)
		s.topology.Names.RecordMetadataVersions(0, 13)
		client := dial(t, s)
		random := rand.New(rand.NewPCG(1, 2))
		var fetched []codec.UUID
		answered := int32(0)

		for sent := int32(1); sent <= requests; sent++ {
			size := 0
			if random.IntN(8) == 0 {
				size = relay.BufferSize + 1000 // it streams
			}

			frame := opaque(sent, size)
			if random.IntN(2) == 0 {
				frame = shareFetch(sent, sent)
				fetched = append(fetched, idAt(sent))
			}
			if _, err := client.Write(frame); err != nil {
				t.Fatal(err)
			}

			for open := min(random.Int32N(3), requests-sent); sent-answered > open; {
				answered++
				if answer, err := readFrame(client); err != nil || idOf(answer, true) != answered {
					t.Fatalf("want response %d, got frame %.40x and error %v", answered, answer, err)
				}
			}
		}

		for _, id := range fetched {
			testkit.Eventually(t, "every name", func() bool {
				_, known := s.TopicName(id)
				return known
			})
		}
	})
}
