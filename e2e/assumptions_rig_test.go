package e2e

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/e2e/attack"
	"github.com/ackproxy/ackproxy/e2e/deadletter"
	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// rawRecords is the number of records in the only partition of the topic. A script can hold all of them, so that its next
// fetch can bring only redeliveries.
const rawRecords = 10

// rawRun is one run of a script: through the proxy, or as its control.
type rawRun struct {
	*testing.T
	rig     *rulesRig
	topicID [16]byte
	proxied bool
	prefix  string // of its groups
	groups  []*rawGroup
	members int
	conns   []*attack.Conn
}

// rawGroup has what the members of a group have seen.
type rawGroup struct {
	name     string
	history  recordHistory
	held     map[int64]bool
	rejected []int64

	longestDelay time.Duration // for which a rule may hold a request; above 0, it must hold one
}

// recordHistory has the events of each offset, such as "delivery 1", "lapse" and "reject, code 0".
type recordHistory map[int64][]string

func (h recordHistory) add(offset int64, format string, args ...any) {
	h[offset] = append(h[offset], fmt.Sprintf(format, args...))
}

// rawMember builds requests, and counts the epochs of its session and of its membership.
type rawMember struct {
	attack.Member
	run         *rawRun
	group       *rawGroup
	memberEpoch int32
}

// rawRequest is a request with what is needed to note its answer.
type rawRequest struct {
	kmsg.Request
	group *rawGroup
	ack   attack.Ack
}

var ackNames = map[int8]string{policy.Accept: "accept", policy.Release: "release", policy.Reject: "reject", policy.Renew: "renew"}

func (r *rawRun) dial(clientID string) *attack.Conn {
	address := r.rig.cluster.Bootstrap()
	if r.proxied {
		address = r.rig.proxy.Bootstrap()
	}
	c, err := attack.Dial(address, "")
	noError(r, err)
	r.Cleanup(func() { c.Close() })
	r.conns = append(r.conns, c)
	c.ClientID = clientID
	return c
}

// closeConnections keeps the proxy's drain from waiting for records that it wrongly takes to be held.
func (r *rawRun) closeConnections() {
	for _, c := range r.conns {
		c.Close()
	}
}

// hangUp returns when the other side has closed the connection, too.
func (r *rawRun) hangUp(c *attack.Conn) {
	noError(r, c.CloseWrite())
	_, err := io.Copy(io.Discard, c)
	noError(r, errors.Join(err, c.Close()))
}

// addBystander opens another session of a group. With the last one, the broker drops the group's state, perhaps before it has
// stored the delivery counts.
func (r *rawRun) addBystander(g *rawGroup) {
	r.send(r.dial("bystander"), r.outsider(g).fetch(0))
}

// newGroup creates a group whose locks last for so long. Rules look at the end of its name.
func (r *rawRun) newGroup(suffix string, lock time.Duration) *rawGroup {
	g := &rawGroup{name: r.prefix + "-" + suffix, history: recordHistory{}, held: map[int64]bool{}}
	settings := map[string]string{"share.record.lock.duration.ms": fmt.Sprint(lock.Milliseconds())}
	noError(r, r.rig.cluster.ShareGroup(r.Context(), g.name, settings))
	r.groups = append(r.groups, g)
	return g
}

// outsider returns a member that has not joined its group.
func (r *rawRun) outsider(g *rawGroup) *rawMember {
	r.members++
	return &rawMember{Member: attack.Member{Group: g.name, ID: fmt.Sprintf("member%015dA", r.members)}, run: r, group: g}
}

// join returns a member that has been assigned the partition. Only then does the broker serve the group.
func (r *rawRun) join(c *attack.Conn, g *rawGroup) *rawMember {
	m := r.outsider(g)
	testkit.Within(r, time.Minute, "an assignment in "+g.name, func() bool {
		assigned := m.heartbeat(c).Assignment
		return assigned != nil && len(assigned.TopicPartitions) > 0
	})
	return m
}

// begin returns a connection, and the only member of a new group, which has joined over it.
func (r *rawRun) begin() (*attack.Conn, *rawMember) {
	c := r.dial("worker")
	return c, r.join(c, r.newGroup("plain", time.Minute))
}

func (m *rawMember) heartbeat(c *attack.Conn) *kmsg.ShareGroupHeartbeatResponse {
	q := kmsg.NewPtrShareGroupHeartbeatRequest()
	q.Version, q.GroupID, q.MemberID, q.MemberEpoch = 1, m.Group, m.ID, m.memberEpoch
	if m.memberEpoch == 0 {
		q.SubscribedTopicNames = []string{m.run.rig.topic}
	}
	response, err := c.Ask(q)
	noError(m.run, err)
	answer := response.(*kmsg.ShareGroupHeartbeatResponse)
	if answer.ErrorCode != 0 {
		m.run.Fatalf("a heartbeat in %s gets the code %d, want 0", m.Group, answer.ErrorCode)
	}
	m.memberEpoch = answer.MemberEpoch
	return answer
}

// offsets accepts the even offsets from first to last, and rejects the odd ones.
func offsets(first, last int64) attack.Ack {
	a := attack.Ack{First: first, Last: last}
	for offset := first; offset <= last; offset++ {
		a.Types = append(a.Types, []int8{policy.Accept, policy.Reject}[offset%2])
	}
	return a
}

// offsetsAs gives one type to the offsets from first to last.
func offsetsAs(kind int8, first, last int64) attack.Ack {
	return attack.Ack{First: first, Last: last, Types: attack.Repeat(int(last-first+1), kind)}
}

// fetch returns the member's next request, a ShareFetch without acknowledgements.
func (m *rawMember) fetch(records int32) rawRequest {
	return m.fetchWith(records, attack.Ack{Last: -1})
}

// fetchWith returns the member's next request, a ShareFetch that waits until it has records.
func (m *rawMember) fetchWith(records int32, a attack.Ack) rawRequest {
	a.Topic = m.run.topicID
	q := m.Fetch(records, a).(*kmsg.ShareFetchRequest)
	if records > 0 {
		q.MaxWaitMillis = int32(time.Minute.Milliseconds())
	}
	m.Epoch++
	return rawRequest{q, m.group, a}
}

// acknowledge returns the member's next request, a ShareAcknowledge.
func (m *rawMember) acknowledge(a attack.Ack) rawRequest {
	a.Topic = m.run.topicID
	q := m.Acknowledge(a).(*kmsg.ShareAcknowledgeRequest)
	q.IsRenewAck = slices.Contains(a.Types, policy.Renew)
	m.Epoch++
	return rawRequest{q, m.group, a}
}

// ending makes the member's next request end its session. The request after that opens a new one.
func (m *rawMember) ending() *rawMember {
	m.Epoch = -1
	return m
}

// fetchRest fetches until the group has got each record.
func (m *rawMember) fetchRest(c *attack.Conn) {
	for len(m.group.history) < rawRecords {
		m.run.send(c, m.fetch(rawRecords))
	}
}

func (q rawRequest) inVersion(version int16) rawRequest {
	q.SetVersion(version)
	return q
}

// send writes all requests at once, and then reads their answers. It returns how many records each has brought.
func (r *rawRun) send(c *attack.Conn, all ...rawRequest) (records []int) {
	r.Helper()
	var requests []kmsg.Request
	for _, q := range all {
		requests = append(requests, q.Request)
	}
	noError(r, c.Send(requests...))
	for _, q := range all {
		answer, err := c.Answer()
		noError(r, err)
		code := attack.Code(answer, r.topicID)
		if code != 0 {
			r.Fatalf("%s with the acknowledgements %v of %d to %d gets the code %d, want 0", kmsg.NameForKey(q.Key()), q.ack.Types, q.ack.First, q.ack.Last, code)
		}
		q.group.noteAcknowledged(q.ack)
		records = append(records, r.noteDelivered(q.group, answer))
	}
	return records
}

func (g *rawGroup) noteAcknowledged(a attack.Ack) {
	for i, kind := range a.Types {
		offset := a.First + int64(i)
		g.history.add(offset, "%s, code 0", ackNames[kind])
		if kind != policy.Renew {
			delete(g.held, offset)
		}
		if kind == policy.Reject {
			g.rejected = append(g.rejected, offset)
		}
	}
}

func (r *rawRun) noteDelivered(g *rawGroup, answer kmsg.Response) (records int) {
	fetched, ok := answer.(*kmsg.ShareFetchResponse)
	if !ok {
		return 0
	}
	for _, topic := range fetched.Topics {
		for _, partition := range topic.Partitions {
			if partition.ErrorCode != 0 {
				r.Fatalf("a fetch for %s gets the code %d, want 0", g.name, partition.ErrorCode)
			}
			for _, acquired := range partition.AcquiredRecords {
				for offset := acquired.FirstOffset; offset <= acquired.LastOffset; offset++ {
					if g.held[offset] {
						g.history.add(offset, "lapse")
					}
					g.held[offset] = true
					g.history.add(offset, "delivery %d", acquired.DeliveryCount)
					records++
				}
			}
		}
	}
	return records
}

// wantAtMost checks what a rule has let fetches take. The control has no rules.
func (r *rawRun) wantAtMost(most int, records []int) {
	r.Helper()
	if r.proxied && slices.Max(records) > most {
		r.Errorf("the requests have brought %v records, want at most %d each", records, most)
	}
}

// wantTakenOut checks that a rule has made the only member of a group leave.
func (r *rawRun) wantTakenOut(g *rawGroup) {
	if r.proxied {
		testkit.Eventually(r, "a group without members", func() bool { return r.rig.members(g.name) == 0 })
	}
}

// check compares a group with its control, with the dead letters, and with the audit log.
func (g *rawGroup) check(t *testing.T, control *rawGroup, letters []*kgo.Record, lines []*event.Event) {
	if len(g.held) > 0 {
		t.Errorf("the script ends with the offsets %v held, want none", slices.Sorted(maps.Keys(g.held)))
	}
	if !maps.EqualFunc(g.history, control.history, slices.Equal) {
		t.Errorf("the client has seen\n%v\nwant the same as without a proxy:\n%v", g.history, control.history)
	}

	var got, want []string
	for _, letter := range letters {
		if id, _ := deadletter.Header(letter, "ackproxy.dlq.id"); strings.HasPrefix(id, g.name+"/") {
			got = append(got, string(letter.Key))
		}
	}
	for _, offset := range g.rejected {
		want = append(want, fmt.Sprint("key-", offset))
	}
	slices.Sort(got)
	slices.Sort(want)
	if !slices.Equal(got, want) {
		t.Errorf("the dead letters have the keys %v, want %v", got, want)
	}

	// Lines of different connections may overtake each other.
	sameEvents := func(a, b []string) bool {
		return slices.Equal(slices.Sorted(slices.Values(a)), slices.Sorted(slices.Values(b)))
	}
	if logged := g.logged(t, lines); !maps.EqualFunc(logged, g.history, sameEvents) {
		t.Errorf("the audit log has\n%v\nwant what the client has seen:\n%v", logged, g.history)
	}

	var delay time.Duration
	for _, line := range lines {
		for _, action := range line.Policy {
			if line.Target.Group == g.name {
				delay = max(delay, time.Duration(action.ForwardMs*float64(time.Millisecond)))
			}
		}
	}
	if delay > g.longestDelay || delay == 0 && g.longestDelay > 0 {
		t.Errorf("the longest delay is %v, want one of up to %v", delay, g.longestDelay)
	}
}

// logged returns the history of the group according to the audit log.
func (g *rawGroup) logged(t *testing.T, lines []*event.Event) recordHistory {
	h := recordHistory{}
	for _, line := range lines {
		if line.Target.Group != g.name {
			continue
		}
		if len(line.Anomalies) > 0 {
			t.Errorf("line %d has the anomalies %v, want none", line.Stream.Seq, line.Anomalies)
		}
		switch line.Type {
		case event.TypeAcquire:
			for _, delivery := range line.Lease.Ranges {
				for offset := delivery.First; offset <= delivery.Last; offset++ {
					h.add(int64(offset), "delivery %d", delivery.Count)
				}
			}
		case event.TypeLeaseLapsed:
			for _, offset := range leasedOffsets(line) {
				h.add(offset, "lapse")
			}
		case event.TypeAck:
			verdict := line.Verdict.State
			if line.Verdict.ErrorCode != nil {
				verdict = fmt.Sprint("code ", *line.Verdict.ErrorCode)
			}
			for _, asked := range line.Ack.Asked {
				for offset := asked.First; offset <= asked.Last; offset++ {
					h.add(int64(offset), "%s, %s", asked.Type, verdict)
				}
			}
		}
	}
	return h
}
