package proxy

import (
	"fmt"
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/chaos"
)

const struckRecords = 4 // in each topic

// consumer is a share consumer that sends its own requests over one connection. So a test decides which request carries
// which acknowledgements.
type consumer struct {
	t      *testing.T
	peer   peer
	topics map[string][16]byte
	id     int32
	epoch  int32
	admin  *kadm.Client
	leave  func() // ends the faults

	takes atomic.Int32 // MaxRecords of the last ShareFetch that the broker got
}

// settled returns how far the broker has settled each topic. Offsets below that are never delivered again.
func (c *consumer) settled() string {
	c.t.Helper()
	all, err := c.admin.DescribeShareGroupOffsets(c.t.Context(), "g")
	if err != nil || all["g"].Err != nil {
		c.t.Fatalf("describe share group offsets: %v, %v", err, all)
	}
	return fmt.Sprintf("a %d, b %d", all["g"].Offsets["a"][0].StartOffset, all["g"].Offsets["b"][0].StartOffset)
}

// struck starts a broker with the topics a and b, and a proxy that injects faults by the given rules.
func struck(t *testing.T, rules string, src source, settings ...kfake.Opt) (*consumer, *recorder, *Server) {
	t.Helper()
	k := testkit.Broker(t, append(append(brokerOpts(t), kfake.SeedTopics(1, "a", "b")), settings...)...)
	c := &consumer{t: t, topics: map[string][16]byte{}}
	k.ControlKey(int16(kmsg.ShareFetch), func(r kmsg.Request) (kmsg.Response, error, bool) {
		k.KeepControl()
		c.takes.Store(r.(*kmsg.ShareFetchRequest).MaxRecords)
		return nil, nil, false
	})

	k.SetGroupConfigs("g", map[string]string{"share.auto.offset.reset": "earliest"})
	chain, err := policy.NewChain()
	if err != nil {
		t.Fatal(err)
	}

	seen := new(recorder)
	s := start(t, Config{Upstream: k.ListenAddrs(), Policies: chain, Observers: []policy.Observer{seen}}, src)
	p := client(t, kgo.SeedBrokers(s.Addr()))
	for i := range 2 * struckRecords {
		if err := p.ProduceSync(t.Context(), &kgo.Record{Topic: []string{"a", "b"}[i%2], Value: fmt.Append(nil, i)}).
			FirstErr(); err != nil {
			t.Fatal(err)
		}
	}

	c.peer, c.admin = dial(t, s), kadm.NewClient(p)
	md := kmsg.NewPtrMetadataRequest()
	for _, name := range []string{"a", "b"} {
		md.Topics = append(md.Topics, kmsg.MetadataRequestTopic{Topic: kmsg.StringPtr(name)})
	}

	known := kmsg.NewPtrMetadataResponse()
	c.ask(md, 12, known)
	for _, topic := range known.Topics {
		c.topics[*topic.Topic] = topic.TopicID
	}

	c.leave = arm(t, chain, rules, s)
	return c, seen, s
}

// arm activates the rules of a scenario until leave is called.
func arm(t *testing.T, chain *policy.Chain, rules string, s *Server) (leave func()) {
	t.Helper()
	scenario, m := chaos.ParseWithPlaces([]byte(rules))
	if err := m.Err(); err != nil {
		t.Fatal(err)
	}
	leave, err := chain.Invite(policy.Member{Policy: chaos.New(scenario, chaos.Options{TopicName: s.TopicName})})
	if err != nil {
		t.Fatal(err)
	}
	return leave
}

// send sends a request, and reads the response into resp. It returns false if the connection ends instead.
func (c *consumer) send(req kmsg.Request, version int16, resp kmsg.Response) bool {
	c.t.Helper()
	c.id++
	if _, err := c.peer.Write(request(req, version, c.id)); err != nil {
		return false
	}

	frame, err := readFrame(c.peer)
	if err != nil {
		return false
	}

	resp.SetVersion(version)
	if err := resp.ReadFrom(frame[9:]); err != nil || idOf(frame, true) != c.id {
		c.t.Fatalf("response: error %v, frame %x, want a valid one with correlation id %d", err, frame, c.id)
	}
	return true
}

// ask is like send, but the test fails if the connection ends.
func (c *consumer) ask(req kmsg.Request, version int16, resp kmsg.Response) {
	c.t.Helper()
	if !c.send(req, version, resp) {
		c.t.Fatalf("%T is not answered", req)
	}
}

// fetch returns a ShareFetch for both topics that accepts the given offsets, and a response to read the response into.
func (c *consumer) fetch(accept map[string][2]int64) (*kmsg.ShareFetchRequest, *kmsg.ShareFetchResponse) {
	group, member := "g", "member"
	r := kmsg.NewPtrShareFetchRequest()
	r.GroupID, r.MemberID, r.ShareSessionEpoch, r.MaxBytes, r.MaxRecords, r.BatchSize = &group, &member, c.epoch,
		1<<20, 100, 100

	for name, id := range c.topics {
		p := kmsg.NewShareFetchRequestTopicPartition()
		if a, ok := accept[name]; ok {
			p.AcknowledgementBatches = []kmsg.ShareFetchRequestTopicPartitionAcknowledgementBatch{
				{FirstOffset: a[0], LastOffset: a[1], AcknowledgeTypes: []int8{1}},
			}
		}
		r.Topics = append(r.Topics, kmsg.ShareFetchRequestTopic{
			TopicID:    id,
			Partitions: []kmsg.ShareFetchRequestTopicPartition{p},
		})
	}

	c.epoch++
	return r, kmsg.NewPtrShareFetchResponse()
}

// take fetches all records of both topics, for the first time.
func (c *consumer) take() {
	c.t.Helper()
	req, resp := c.fetch(nil)
	c.ask(req, 2, resp)

	n := 0
	for _, topic := range resp.Topics {
		for _, p := range topic.Partitions {
			for _, r := range p.AcquiredRecords {
				n += int(r.LastOffset - r.FirstOffset + 1)
			}
		}
	}

	if n != 2*struckRecords || resp.ErrorCode != 0 {
		c.t.Fatalf("fetch: got %d records, want %d and no error: %+v", n, 2*struckRecords, resp)
	}
}

// accept accepts all records of both topics, with the given carrier. It returns the error codes for each topic, or nil
// if the connection ends.
func (c *consumer) accept(on policy.Carrier) (whole int16, codes map[string]int16) {
	c.t.Helper()
	all := map[string][2]int64{"a": {0, struckRecords - 1}, "b": {0, struckRecords - 1}}
	got := map[[16]byte]int16{}
	req, resp := c.fetch(all)
	if on == policy.ShareFetch {
		if !c.send(req, 2, resp) {
			return 0, nil
		}
		for _, topic := range resp.Topics {
			for _, p := range topic.Partitions {
				got[topic.TopicID] = p.AcknowledgeErrorCode
			}
		}
		whole = resp.ErrorCode
	} else {
		r, answer := kmsg.NewPtrShareAcknowledgeRequest(), kmsg.NewPtrShareAcknowledgeResponse()
		r.GroupID, r.MemberID, r.ShareSessionEpoch = req.GroupID, req.MemberID, req.ShareSessionEpoch
		for _, topic := range req.Topics {
			b := kmsg.ShareAcknowledgeRequestTopicPartitionAcknowledgementBatch(
				topic.Partitions[0].AcknowledgementBatches[0])
			r.Topics = append(r.Topics, kmsg.ShareAcknowledgeRequestTopic{
				TopicID: topic.TopicID,
				Partitions: []kmsg.ShareAcknowledgeRequestTopicPartition{
					{AcknowledgementBatches: []kmsg.ShareAcknowledgeRequestTopicPartitionAcknowledgementBatch{b}}},
			})
		}

		if !c.send(r, 2, answer) {
			return 0, nil
		}

		for _, topic := range answer.Topics {
			got[topic.TopicID] = topic.Partitions[0].ErrorCode
		}
		whole = answer.ErrorCode
	}

	codes = map[string]int16{}
	for name, id := range c.topics {
		codes[name] = got[id]
	}
	return whole, codes
}

// TestFaultOfOnePartition makes the acknowledgements for topic a fail, in either phase. Those for b in the same request
// are applied. The broker's state shows in which phase the fault struck.
func TestFaultOfOnePartition(t *testing.T) {
	t.Parallel()
	for phase, settled := range map[string]string{"request": "a 0, b 4", "response": "a 4, b 4"} {
		for _, on := range []policy.Carrier{policy.ShareFetch, policy.ShareAcknowledge} {
			t.Run(phase+" "+on.String(), func(t *testing.T) {
				c, seen, _ := struck(t, `{rules: [{name: only-a, match: {topic: a}, when: {once: true}, phase: `+phase+
					`, do: {error: GROUP_ID_NOT_FOUND}}]}`, nil)
				c.take()

				if whole, codes := c.accept(on); whole != 0 || codes["a"] != 69 || codes["b"] != 0 {
					t.Errorf("with the fault: got top-level code %d and codes %v, want only 69 for a", whole, codes)
				}
				if now := c.settled(); now != settled {
					t.Errorf("settled: %s, want %s", now, settled)
				}
				if whole, codes := c.accept(on); whole != 0 || codes["a"] != 0 || c.settled() != "a 4, b 4" {
					t.Errorf("after the fault: got codes %d, %v and settled %q, want no error and a 4, b 4",
						whole, codes, c.settled())
				}

				testkit.Eventually(t, "the observers know", func() bool { return len(seen.seen()) >= 2 })
				for _, o := range seen.seen() {
					for _, r := range o.Reply.Partitions {
						if r.ErrorCode == 69 {
							t.Errorf("the fault is taken for the broker's: %+v", o.Reply)
						}
					}
				}
			})
		}
	}
}

// TestFaultOfRequest makes whole requests fail, including their acknowledgements and their fetches.
func TestFaultOfRequest(t *testing.T) {
	t.Parallel()
	for _, tc := range []struct {
		phase, name string
		code        int16
		settled     string
	}{{"request", "INVALID_REQUEST", 42, "a 0, b 0"}, {"response", "UNKNOWN_SERVER_ERROR", -1, "a 4, b 4"}} {
		for _, on := range []policy.Carrier{policy.ShareFetch, policy.ShareAcknowledge} {
			t.Run(tc.phase+" "+on.String(), func(t *testing.T) {
				c, _, _ := struck(t,
					`{rules: [{name: all, match: {acknowledgements: some}, when: {once: true}, phase: `+
						tc.phase+`, do: {top_level_error: `+tc.name+`}}]}`, nil)
				c.take()

				if whole, _ := c.accept(on); whole != tc.code || c.settled() != tc.settled {
					t.Errorf("struck: %d, settled: %s, want %s", whole, c.settled(), tc.settled)
				}
				if n := c.takes.Load(); on == policy.ShareFetch && n != 0 {
					t.Errorf("the broker hands out %d records that the client does not get", n)
				}

				// the share sessions of the broker and the client are still in step
				if whole, codes := c.accept(on); whole != 0 || c.settled() != "a 4, b 4" {
					t.Errorf("after the fault: got codes %d, %v and settled %q, want no error and a 4, b 4",
						whole, codes, c.settled())
				}
			})
		}
	}
}

// TestFaultWithoutAcknowledgements makes a fetch fail that acknowledges nothing.
func TestFaultWithoutAcknowledgements(t *testing.T) {
	t.Parallel()
	c, seen, _ := struck(t,
		`{rules: [{name: full, match: {api: ShareFetch, acknowledgements: none}, when: {once: true}, do: {top_level_error: SHARE_SESSION_LIMIT_REACHED}}]}`, nil)
	req, resp := c.fetch(nil)
	c.ask(req, 2, resp)
	if c.takes.Load() != 0 || resp.ErrorCode != 133 || len(seen.seen()) != 1 ||
		len(seen.seen()[0].Decision.Replies) != 1 {
		t.Errorf("got response %+v and outcomes %+v, want error 133, no records and one outcome with one reply edit",
			resp, seen.seen())
	}
}

// TestFaultDisconnects ends connections before a request is forwarded, instead of its response, and within its
// response.
func TestFaultDisconnects(t *testing.T) {
	t.Parallel()
	for name, src := range sources {
		for _, tc := range []struct{ phase, do, settled string }{
			{"request", "disconnect: true", "a 0, b 0"},
			{"response", "disconnect: true", "a 4, b 4"},
			{"response", "cut: 11", "a 4, b 4"},
			{"response", "no_answer: 1ms", "a 4, b 4"},
		} {
			t.Run(tc.phase+" "+tc.do+" "+name, func(t *testing.T) {
				c, _, _ := struck(t,
					`{rules: [{name: cut, match: {acknowledgements: some}, when: {once: true}, phase: `+
						tc.phase+`, do: {`+tc.do+`}}]}`, src)
				c.take()
				if _, codes := c.accept(policy.ShareAcknowledge); codes != nil || c.settled() != tc.settled {
					t.Errorf("answered %v, settled: %s, want %s", codes, c.settled(), tc.settled)
				}
			})
		}
	}
}

// TestFaultHolds: the broker gets an acknowledgement after the lock has run out, and refuses it.
func TestFaultHolds(t *testing.T) {
	t.Parallel()
	c, _, _ := struck(t, `{rules: [{name: late, match: {topic: a}, when: {once: true}, do: {hold: 500ms}}]}`, nil,
		kfake.BrokerConfigs(map[string]string{
			"group.share.record.lock.duration.ms": "1000",
			"share.record.lock.sweep.interval.ms": "10",
		}))

	c.take()
	if whole, codes := c.accept(policy.ShareAcknowledge); whole != 0 || codes["a"] != 121 || codes["b"] != 121 ||
		c.settled() != "a 0, b 0" {
		t.Errorf("got codes %d, %v and settled %q, want 121 for both topics and nothing settled",
			whole, codes, c.settled())
	}
}

// TestUnarmedDecidesNothing: a chain without policies makes decisions only while a scenario is armed.
func TestUnarmedDecidesNothing(t *testing.T) {
	t.Parallel()
	c, seen, s := struck(t, `{rules: [{name: x, match: {group: nobody}, do: {disconnect: true}}]}`, nil)
	c.take()
	c.accept(policy.ShareAcknowledge)

	n := len(seen.seen())
	if n != 2 || seen.seen()[0].Decision == nil {
		t.Fatalf("armed: got %d outcomes, want 2, the first with a decision: %+v", n, seen.seen())
	}

	c.leave()
	if s.cfg.Policies.Asks(true) || s.cfg.Policies.Asks(false) {
		t.Error("the chain still wants requests after the fault was removed")
	}

	c.accept(policy.ShareAcknowledge)
	req, resp := c.fetch(nil)
	c.ask(req, 2, resp)

	if all := seen.seen(); len(all) != n+1 || all[n].Decision != nil {
		t.Errorf("unarmed: got %d more outcomes, want 1 without a decision: %+v", len(all)-n, all[n:])
	}
}

// TestFaultOfHeartbeat tells a member that the group does not know it, although the broker does. Heartbeats that no
// rule matches pass unread.
func TestFaultOfHeartbeat(t *testing.T) {
	t.Parallel()
	c, seen, _ := struck(t,
		`{rules: [{name: unknown, match: {api: ShareGroupHeartbeat}, when: {nth: 2}, phase: response, do: {top_level_error: UNKNOWN_MEMBER_ID}}]}`, nil)
	beat := func(epoch int32) *kmsg.ShareGroupHeartbeatResponse {
		req, resp := kmsg.NewPtrShareGroupHeartbeatRequest(), kmsg.NewPtrShareGroupHeartbeatResponse()
		req.GroupID, req.MemberID, req.MemberEpoch = "g", "AAAAAAAAAAAAAAAAAAAAAg", epoch
		if epoch == 0 {
			req.SubscribedTopicNames = []string{"a"}
		}
		c.ask(req, 1, resp)
		return resp
	}

	joined := beat(0)
	if joined.ErrorCode != 0 || joined.MemberEpoch == 0 || len(seen.seen()) != 0 {
		t.Fatalf("join: got %+v and %d outcomes, want a member epoch and no outcomes", joined, len(seen.seen()))
	}
	if told := beat(joined.MemberEpoch); told.ErrorCode != 25 || told.ErrorMessage == nil || told.Assignment != nil {
		t.Errorf("heartbeat response: got %+v, want error 25 with a message and no assignment", told)
	}
	if all := seen.seen(); len(all) != 1 || all[0].Kind != policy.GroupRequest || all[0].Reply.ErrorCode != 0 ||
		string(all[0].Request.GroupID) != "g" {
		t.Errorf("outcomes: got %+v, want one successful group request of g", all)
	}
	if again := beat(joined.MemberEpoch); again.ErrorCode != 0 { // the broker still knows the member
		t.Errorf("next heartbeat response: got %+v, want no error", again)
	}
}
