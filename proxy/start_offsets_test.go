package proxy

import (
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/internal/wiring/fetchlimit"
)

// offsetsOf is the response about a topic whose partitions have these start offsets.
func offsetsOf(code int16, starts ...int64) *kmsg.DescribeShareGroupOffsetsResponse {
	group := kmsg.DescribeShareGroupOffsetsResponseGroup{GroupID: "g", ErrorCode: code}
	for i, start := range starts {
		partition := kmsg.DescribeShareGroupOffsetsResponseGroupTopicPartition{Partition: int32(i), StartOffset: start}
		group.Topics = append(group.Topics, kmsg.DescribeShareGroupOffsetsResponseGroupTopic{Topic: "orders",
			Partitions: []kmsg.DescribeShareGroupOffsetsResponseGroupTopicPartition{partition}})
	}
	return &kmsg.DescribeShareGroupOffsetsResponse{Groups: []kmsg.DescribeShareGroupOffsetsResponseGroup{group}}
}

func TestWhenTheConnectionOfAMemberThatIsOutCloses(t *testing.T) {
	t.Parallel()
	denied := kerr.GroupAuthorizationFailed.Code
	for name, c := range map[string]struct {
		heartbeat int16 // the error in its response
		offsets   *kmsg.DescribeShareGroupOffsetsResponse
		shared    bool // another member uses the connection, too
		ended     bool // the member has closed its session, as Java does without partitions
		detached  bool // and has opened a session there
		closes    bool
		warns     bool // that a reset may have no effect
	}{
		"all positions are stored":   {offsets: offsetsOf(0, 0, 7), closes: true},
		"the session has ended":      {offsets: offsetsOf(0, 0, 7), ended: true, closes: true},
		"one is not":                 {offsets: offsetsOf(0, 5, -1), warns: true},
		"the answer has an error":    {offsets: offsetsOf(denied), warns: true},
		"the answer has no topic":    {offsets: offsetsOf(0), warns: true},
		"another member uses it":     {offsets: offsetsOf(0, 0, 7), shared: true, warns: true},
		"another has its session":    {offsets: offsetsOf(0, 0, 7), shared: true, detached: true, warns: true},
		"the heartbeat gets refused": {heartbeat: denied, offsets: offsetsOf(0, 0, 7)},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := newGateRig(t, fetchlimit.Limit{Pause: true, Leave: true})
			r.server.getOrCreateBrokerState(r.server.cfg.Upstream[0]).describesOffsets.Store(true)
			opens := fetchOf("g")
			opens.ShareSessionEpoch = 0
			r.exchange(opens, 1, kmsg.NewPtrShareFetchResponse())

			if c.ended {
				ends := fetchOf("g")
				ends.ShareSessionEpoch = -1
				r.exchange(ends, 1, kmsg.NewPtrShareFetchResponse())
			}

			if c.shared {
				another := fetchOf("another")
				if c.detached {
					another.ShareSessionEpoch = 0
				}
				r.exchange(another, 1, kmsg.NewPtrShareFetchResponse())
			}

			fetching := r.server.snapshotConns()[0]
			testkit.Eventually(t, "the end of its answers", func() bool {
				return fetching.inFlight.isEmptyOrWait(false)
			})

			r.client = dial(t, r.server)
			r.exchange(&kmsg.ShareGroupHeartbeatRequest{GroupID: "g", MemberID: "m", MemberEpoch: 7}, 1,
				&kmsg.ShareGroupHeartbeatResponse{ErrorCode: c.heartbeat})
			r.answers <- c.offsets
			question := kmsg.NewPtrDescribeShareGroupOffsetsRequest()
			r.received(question)

			if len(question.Groups) != 1 || question.Groups[0].GroupID != "g" || question.Groups[0].Topics != nil {
				t.Errorf("the proxy asks %+v, want all topics of the group", question.Groups)
			}

			// the client gets this answer next, after the proxy has read its own
			r.exchange(fetchOf("later"), 1, kmsg.NewPtrShareFetchResponse())

			if closed := fetching.hasFailed(); closed != c.closes {
				t.Errorf("the connection is closed: %v, want %v", closed, c.closes)
			}
			if warned := strings.Contains(r.log.String(), "a removed member open"); warned != c.warns {
				t.Errorf("the log warns of a reset: %v, want %v", warned, c.warns)
			}
		})
	}
}

// A rate lets records wait, as a pause does. A member may also bring a new topic into a pause.
func TestWhenTheProxyAsksForPositions(t *testing.T) {
	t.Parallel()
	r := newGateRig(t, fetchlimit.Limit{Rate: 1e-6, AllMembers: true})
	r.server.getOrCreateBrokerState(r.server.cfg.Upstream[0]).describesOffsets.Store(true)
	usesUpRate := kmsg.NewShareFetchResponseTopicPartition()
	usesUpRate.AcquiredRecords = []kmsg.ShareFetchResponseTopicPartitionAcquiredRecord{{LastOffset: 9,
		DeliveryCount: 1}}
	delivered := kmsg.ShareFetchResponseTopic{Partitions: []kmsg.ShareFetchResponseTopicPartition{usesUpRate}}
	r.exchange(fetchOf("g"), 1, &kmsg.ShareFetchResponse{Topics: []kmsg.ShareFetchResponseTopic{delivered}})

	fetching := r.client
	for _, want := range []string{"orders:1", "orders:2"} {
		adds := fetchOf("g")
		adds.Topics = []kmsg.ShareFetchRequestTopic{{Partitions: []kmsg.ShareFetchRequestTopicPartition{{}}}}
		r.client = fetching
		r.exchange(adds, 1, kmsg.NewPtrShareFetchResponse())

		r.client = dial(t, r.server)
		r.exchange(&kmsg.ShareGroupHeartbeatRequest{GroupID: "g", MemberID: "m", MemberEpoch: 7}, 1,
			kmsg.NewPtrShareGroupHeartbeatResponse())
		r.answers <- map[string]kmsg.Response{"orders:1": offsetsOf(0, 0, -1), "orders:2": offsetsOf(0, 0, 0, -1)}[want]
		r.received(kmsg.NewPtrDescribeShareGroupOffsetsRequest())
		testkit.Eventually(t, "a warning of "+want, func() bool { return strings.Contains(r.log.String(), want) })
	}
}
