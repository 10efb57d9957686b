package flow

import (
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/internal/wiring/fetchlimit"
	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/proxy/internal/frames"
	"github.com/ackproxy/ackproxy/proxy/internal/leases"
)

var (
	pauseRule  = fetchlimit.Limit{Reason: fetchlimit.ByRule, Rule: "r", Pause: true}
	removeRule = fetchlimit.Limit{Reason: fetchlimit.ByRule, Rule: "r", Pause: true, Leave: true}
	testMember = fetchlimit.Member{Group: "g", ID: "m"}
	testBroker = Broker{Addr: "broker", RecordLimit: true, DescribesOffsets: true}
)

// fakeRules has at most one rule, which matches all members.
type fakeRules struct {
	mu        sync.Mutex
	rule      fetchlimit.Limit
	slowStart fetchlimit.Limit
	fetches   int // calls of CountFetch
}

func (r *fakeRules) current() fetchlimit.Limit {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.rule
}

func (r *fakeRules) end() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.slowStart = r.rule.SlowStart(time.Now())
	r.rule = fetchlimit.Limit{}
}

func (r *fakeRules) FetchLimits(to []fetchlimit.Limit, _ *policy.Request) []fetchlimit.Limit {
	if rule := r.current(); rule.Reason != "" {
		return append(to, rule)
	}
	return to
}

func (r *fakeRules) SlowStart(*policy.Request) fetchlimit.Limit { return r.slowStart }
func (r *fakeRules) Pauses() bool                               { return r.current().Pause }
func (r *fakeRules) InForce(l fetchlimit.Limit) bool            { return l == r.current() }
func (r *fakeRules) CountFetch(fetchlimit.Limit)                { r.fetches++ }

type fakeClient struct{}

func (fakeClient) Identify(*policy.Request)                      {}
func (fakeClient) Member(*policy.Request) fetchlimit.Member      { return testMember }
func (fakeClient) MemberKey(*leases.Member) fetchlimit.MemberKey { return testMember.Key() }
func (fakeClient) HoldsRecords() bool                            { return false }
func (fakeClient) IsOpen() bool                                  { return true }

type fakeMembers struct{ holds, shared, closed bool }

func (m *fakeMembers) HoldsRecords(fetchlimit.MemberKey) bool { return m.holds }
func (m *fakeMembers) HasSessions(fetchlimit.MemberKey) bool  { return !m.closed }

func (m *fakeMembers) CloseSessions(_ fetchlimit.Member, onShared func()) {
	if m.shared {
		onShared()
		return
	}
	m.closed = true
}

type rig struct {
	*Controller
	t        *testing.T
	rules    fakeRules
	members  fakeMembers
	counted  []fetchlimit.Reason
	warnings []string
}

func newRig(t *testing.T, rule fetchlimit.Limit) *rig {
	chain, err := policy.NewChain()
	if err != nil {
		t.Fatal(err)
	}

	r := &rig{t: t, rules: fakeRules{rule: rule}}
	var work sync.WaitGroup
	r.Controller = New(t.Context(), Config{
		// Policies without a rule must not hide the rule of another policy.
		Hooks:    fetchlimit.Hooks{Rules: []fetchlimit.Rules{new(fakeRules), &r.rules, new(fakeRules)}},
		Policies: chain, Members: &r.members, Log: zerolog.Nop(), WaitGroup: &work,
		CountLimited: func(reason fetchlimit.Reason) { r.counted = append(r.counted, reason) },
		SuppressLog: func(_, problem string) bool {
			r.warnings = append(r.warnings, problem)
			return false
		},
	})

	t.Cleanup(work.Wait)
	t.Cleanup(r.Close)
	return r
}

// The sizes of flexible headers without a client id, including the frame's size.
const requestHeader, responseHeader = 15, 9

func fetchRequest() FetchRequest {
	m := kmsg.ShareFetchRequest{
		Version:           2,
		GroupID:           new("g"),
		MemberID:          new("m"),
		ShareSessionEpoch: 1,
		MaxRecords:        500,
		BatchSize:         500,
	}

	return FetchRequest{
		Request: &policy.Request{GroupID: []byte("g")}, Member: new(leases.Member), Broker: testBroker,
		Frame: m.AppendTo(make([]byte, requestHeader)), BodyOffset: requestHeader, Version: m.Version,
	}
}

// wantFetch sends a fetch for 500 records, and checks for how many the broker is asked.
func (r *rig) wantFetch(want int32) *Fetch {
	r.t.Helper()
	req := fetchRequest()
	f, forwarded := r.OnFetch(fakeClient{}, &req)
	if forwarded == nil {
		forwarded = req.Frame
	}
	if got := frames.MaxRecords(forwarded, req.BodyOffset, req.Version); got != want {
		r.t.Fatalf("the fetch asks for %d records, want %d", got, want)
	}
	return f
}

// heartbeat sends a heartbeat, to which the broker responds with an error code.
func (r *rig) heartbeat(epoch int32, code int16) *Heartbeat {
	r.t.Helper()
	req := &kmsg.ShareGroupHeartbeatRequest{Version: 1, GroupID: "g", MemberID: "m", MemberEpoch: epoch}
	h := r.OnHeartbeat(fakeClient{}, req, req.AppendTo(make([]byte, requestHeader)), requestHeader)
	if h == nil {
		r.t.Fatal("the heartbeat is ignored, want it followed")
	}

	r.PlanStartOffsets(h, testBroker, time.Time{})
	resp := kmsg.ShareGroupHeartbeatResponse{Version: 1, ErrorCode: code}
	_, err := r.OnHeartbeatResponse(h, &HeartbeatResponse{
		Broker: testBroker, Connection: fakeClient{},
		Frame: resp.AppendTo(make([]byte, responseHeader)), BodyOffset: responseHeader, Version: 1,
	})
	if err != nil {
		r.t.Fatal(err)
	}
	return h
}

func startOffsetsResponse(code int16, starts ...int64) []byte {
	topic := kmsg.DescribeShareGroupOffsetsResponseGroupTopic{Topic: "orders"}
	for i, start := range starts {
		partition := kmsg.DescribeShareGroupOffsetsResponseGroupTopicPartition{Partition: int32(i), StartOffset: start}
		topic.Partitions = append(topic.Partitions, partition)
	}
	group := kmsg.DescribeShareGroupOffsetsResponseGroup{GroupID: "g", ErrorCode: code}
	group.Topics = append(group.Topics, topic)
	resp := kmsg.DescribeShareGroupOffsetsResponse{Groups: []kmsg.DescribeShareGroupOffsetsResponseGroup{group}}
	return resp.AppendTo(make([]byte, responseHeader))
}

func TestFetchWithoutLimitsHasNoAllocations(t *testing.T) {
	r := newRig(t, fetchlimit.Limit{})
	r.wantFetch(500)
	template := fetchRequest()
	allocations := testing.AllocsPerRun(100, func() {
		req := template
		r.OnAcknowledge(fakeClient{}, req.Member, req.Request, nil)
		r.OnFetch(fakeClient{}, &req)
	})
	if allocations != 0 {
		t.Errorf("%v allocations per fetch, want 0", allocations)
	}
}

func TestPauseCountsOnceConfirmedAndEndsInSlowStart(t *testing.T) {
	r := newRig(t, pauseRule)
	f := r.wantFetch(0)
	r.EachLimit(func(l fetchlimit.Limit, _ string) {
		t.Errorf("%+v is in force before the response, want no limit", l)
	})
	r.OnFetchResponse(f, &FetchResponse{Broker: testBroker, Delivered: new(leases.FetchResult)})
	if want := []fetchlimit.Reason{fetchlimit.ByRule}; !slices.Equal(r.counted, want) {
		t.Errorf("counted %v, want %v", r.counted, want)
	}
	if r.rules.fetches != 1 {
		t.Errorf("the rule has counted %d fetches, want 1", r.rules.fetches)
	}
	r.rules.end()
	r.wantFetch(1)
}

func TestAbandonedSlowStartIsLogged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const lock = 30 * time.Second
		var log strings.Builder
		r := newRig(t, pauseRule)
		r.cfg.Log = zerolog.New(&log)
		r.rules.end()
		one := &leases.FetchResult{Partitions: []leases.Delivery{{Ranges: []leases.Range{{First: 3, Last: 3, Count: 1}}}}}
		r.OnFetchResponse(r.wantFetch(1), &FetchResponse{Broker: testBroker, Delivered: one, Lock: lock})

		var partition codec.AckPartition
		partition.Batches.Append(codec.AckBatch{FirstOffset: 3, LastOffset: 3, Types: []byte{byte(policy.Renew)}})
		var topic codec.AckTopic
		topic.Partitions.Append(partition)
		renew := policy.Request{APIVersion: 2, RenewAck: true}
		renew.Topics.Append(topic)
		time.Sleep(lock / 2)
		r.OnAcknowledge(fakeClient{}, new(leases.Member), &renew, nil)

		if got := log.String(); !strings.Contains(got, "slow start ends for a member") || !strings.Contains(got, `"member":"m"`) {
			t.Errorf("got the log %q, want a warning about the member", got)
		}
	})
}

func TestFetchAddsAPartitionAfterAnAcknowledgedOne(t *testing.T) {
	var acknowledged codec.AckPartition
	acknowledged.Batches.Append(codec.AckBatch{Types: []byte{1}})
	for want, second := range map[bool]codec.AckPartition{false: acknowledged, true: {}} {
		second.PartitionIndex = 1
		var topic codec.AckTopic
		topic.Partitions.Append(acknowledged)
		topic.Partitions.Append(second)
		var req policy.Request
		req.Topics.Append(topic)

		if got := addsSessionPartitions(&req); got != want {
			t.Errorf("addsSessionPartitions() = %v, want %v", got, want)
		}
	}
}

func TestOnlyDeliveredRecordsUseUpARateLimit(t *testing.T) {
	r := newRig(t, fetchlimit.Limit{Reason: fetchlimit.ByRule, Rule: "r", Rate: 1e-6})
	r.OnFetchResponse(r.wantFetch(1), &FetchResponse{Broker: testBroker, Delivered: new(leases.FetchResult)})
	one := &leases.FetchResult{Partitions: []leases.Delivery{{Ranges: []leases.Range{{First: 3, Last: 3, Count: 1}}}}}
	r.OnFetchResponse(r.wantFetch(1), &FetchResponse{Broker: testBroker, Delivered: one})
	r.wantFetch(0)
}

func TestRemovedMemberReturnsOnceItHoldsNoRecords(t *testing.T) {
	r := newRig(t, removeRule)
	wantRemoved := func(when string, h *Heartbeat, want bool) {
		t.Helper()
		if h.Removed != want {
			t.Fatalf("%s: the heartbeat is a leave: %v, want %v", when, h.Removed, want)
		}
	}

	r.members.holds = true
	wantRemoved("at the join", r.heartbeat(0, 0), false)
	wantRemoved("under the rule", r.heartbeat(7, 0), true)
	r.rules.end()
	wantRemoved("while it holds records", r.heartbeat(7, 0), true)
	r.wantFetch(0)
	r.members.holds = false
	wantRemoved("at the last start-offset query", r.heartbeat(7, 0), true)
	wantRemoved("after that query", r.heartbeat(7, kerr.UnknownMemberID.Code), false)
	wantRemoved("at the new join", r.heartbeat(0, 0), false)

	if r.removals.Any() {
		t.Error("the member still counts as removed, want it forgotten")
	}
}

func TestOneStartOffsetQueryIsInFlight(t *testing.T) {
	r := newRig(t, pauseRule)
	first := r.heartbeat(7, 0)
	second := r.heartbeat(7, 0)
	r.OnStartOffsetsLost(first)
	third := r.heartbeat(7, 0)
	got := []bool{first.queriesOffsets, second.queriesOffsets, third.queriesOffsets}
	if want := []bool{true, false, true}; !slices.Equal(got, want) {
		t.Errorf("queries follow the heartbeats: %v, want %v", got, want)
	}
}

func TestSessionsCloseOnlyIfAllStartOffsetsAreStored(t *testing.T) {
	type result struct{ known, closed, warned bool }
	denied := kerr.GroupAuthorizationFailed.Code
	stored := startOffsetsResponse(0, 0, 7)
	warned := result{known: true, warned: true}
	for name, c := range map[string]struct {
		heartbeatError int16
		response       []byte
		members        fakeMembers
		want           result
	}{
		"all are stored":           {response: stored, want: result{known: true, closed: true}},
		"one is not stored":        {response: startOffsetsResponse(0, 5, -1), want: warned},
		"the query is refused":     {response: startOffsetsResponse(denied), want: warned},
		"no partition is named":    {response: startOffsetsResponse(0), want: warned},
		"the connection is shared": {response: stored, members: fakeMembers{shared: true}, want: warned},
		"the member holds records": {response: stored, members: fakeMembers{holds: true}, want: result{known: true}},
		"the heartbeat is refused": {response: stored, heartbeatError: denied},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t, removeRule)
			r.members = c.members
			r.OnStartOffsets(r.heartbeat(7, c.heartbeatError), c.response)
			got := result{r.startOffsets.Summary("g") != nil, r.members.closed, slices.Contains(r.warnings, "reset")}
			if got != c.want {
				t.Errorf("got %+v, want %+v", got, c.want)
			}
		})
	}
}
