package paired

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/e2e/attack"
	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/policy"
)

type topic struct {
	name string
	id   [16]byte
}

// createTopic creates a topic with one partition and a record for join, and its DLQ topic.
func (r *rig) createTopic() (t topic, err error) {
	t.name = r.newName("orders")
	if _, err := r.cluster.CreateTopic(r.ctx, "dlq."+t.name, 1); err != nil {
		return t, err
	}
	t.id, err = r.cluster.CreateTopic(r.ctx, t.name, 1)
	if err != nil {
		return t, err
	}
	return t, r.producer.ProduceSync(r.ctx, newRecords(t.name, 1, 1)...).FirstErr()
}

func newRecords(topic string, count, size int) []*kgo.Record {
	value := make([]byte, size)
	records := make([]*kgo.Record, count)
	for i := range records {
		records[i] = &kgo.Record{Topic: topic, Value: value}
	}
	return records
}

// member speaks the protocol itself, because the threads and timers of a client library would hide what a proxy adds.
type member struct {
	conn           *attack.Conn
	session        attack.Member
	topic          topic
	nextOffset     int64 // the first that is not acknowledged
	rejects        int
	emptyResponses int
}

// join returns when the route's member has accepted the first record. Until then, fetches can fail.
func (r *rig) join(rt *route, t topic) error {
	group := r.newName("group")
	if err := r.cluster.ShareGroup(r.ctx, group, map[string]string{"share.record.lock.duration.ms": "60000"}); err != nil {
		return err
	}
	conn, err := attack.Dial(rt.address, user)
	if err != nil {
		return err
	}
	r.addCleanup(func() { conn.Close() })
	rt.member = member{conn: conn, topic: t, session: attack.Member{Group: group, ID: "AAAAAAAAAAAAAAAAAAAAAA"}}
	rt.samples = map[string][]float64{}
	if _, err := conn.Ask(&kmsg.MetadataRequest{Version: 12}); err != nil {
		return err
	}

	ctx, cancel := context.WithTimeout(r.ctx, testkit.Patience)
	defer cancel()
	heartbeat := &kmsg.ShareGroupHeartbeatRequest{
		Version: 1, GroupID: group, MemberID: rt.session.ID, SubscribedTopicNames: []string{t.name},
	}
	err = testkit.Until(ctx, "an assignment", func(context.Context) bool {
		resp, err := conn.Ask(heartbeat)
		if err != nil {
			return false
		}
		assignment := resp.(*kmsg.ShareGroupHeartbeatResponse).Assignment
		return assignment != nil && len(assignment.TopicPartitions) > 0
	})
	if err != nil {
		return err
	}

	if _, err := conn.Acquire(&rt.session, t.id, 1); err != nil {
		return err
	}
	_, err = rt.timeAcknowledgement(policy.Accept)
	return err
}

// joinOwnTopics gives each route a topic, so that a new record wakes only one member.
func (r *rig) joinOwnTopics(routes []*route) error {
	for _, rt := range routes {
		t, err := r.createTopic()
		if err != nil {
			return err
		}
		if err := r.join(rt, t); err != nil {
			return err
		}
	}
	return nil
}

// nextAck acknowledges one offset for each type.
func (m *member) nextAck(types []int8) attack.Ack {
	ack := attack.Ack{Topic: m.topic.id, First: m.nextOffset, Last: m.nextOffset + int64(len(types)) - 1, Types: types}
	m.nextOffset = ack.Last + 1
	for _, ackType := range types {
		if ackType == policy.Reject {
			m.rejects++
		}
	}
	return ack
}

func (m *member) send(req kmsg.Request) error {
	m.session.Epoch++
	if err := m.conn.SetDeadline(time.Now().Add(testkit.Patience)); err != nil {
		return err
	}
	return m.conn.Send(req)
}

func (m *member) receive() (kmsg.Response, error) {
	resp, err := m.conn.Answer()
	if err != nil {
		return nil, err
	}
	return resp, kerr.ErrorForCode(attack.Code(resp, m.topic.id))
}

func (m *member) sendFetch(records int32, ackTypes []int8) error {
	req := m.session.Fetch(records, m.nextAck(ackTypes)).(*kmsg.ShareFetchRequest)
	req.MaxWaitMillis = 20_000
	req.MaxBytes = 50 << 20
	return m.send(req)
}

var errNoRecords = errors.New("the response has no records")

// receiveRecords fails unless the response has exactly the next records. So a redelivery cannot go unnoticed.
func (m *member) receiveRecords(want int64) error {
	resp, err := m.receive()
	if err != nil {
		return err
	}
	end := m.nextOffset
	for _, t := range resp.(*kmsg.ShareFetchResponse).Topics {
		if err := kerr.ErrorForCode(t.Partitions[0].ErrorCode); err != nil {
			return err
		}
		for _, acquired := range t.Partitions[0].AcquiredRecords {
			if acquired.FirstOffset != end {
				return fmt.Errorf("got offset %d, want %d", acquired.FirstOffset, end)
			}
			end = acquired.LastOffset + 1
		}
	}
	if end == m.nextOffset {
		return errNoRecords
	}
	if got := end - m.nextOffset; got != want {
		return fmt.Errorf("got %d records, want %d, at offset %d", got, want, m.nextOffset)
	}
	return nil
}

// timeDelivery returns the time from producing a record until a waiting fetch has it.
func (r *rig) timeDelivery(m *member) (time.Duration, error) {
	const fetchHeadStart = 3 * time.Millisecond
	if err := m.sendFetch(1, nil); err != nil {
		return 0, err
	}
	time.Sleep(fetchHeadStart)

	produced := make(chan error, 1)
	startedAt := time.Now()
	go func() { produced <- r.producer.ProduceSync(r.ctx, newRecords(m.topic.name, 1, 200)...).FirstErr() }()
	err := m.receiveRecords(1)
	for errors.Is(err, errNoRecords) && time.Since(startedAt) < testkit.Patience { // a broker may end a long poll early
		m.emptyResponses++
		err = errors.Join(m.sendFetch(1, nil), m.receiveRecords(1))
	}
	if err != nil {
		return 0, err
	}
	took := time.Since(startedAt)
	return took, <-produced
}

func (m *member) timeAcknowledgement(ackType int8) (time.Duration, error) {
	startedAt := time.Now()
	if err := m.send(m.session.Acknowledge(m.nextAck([]int8{ackType}))); err != nil {
		return 0, err
	}
	_, err := m.receive()
	return time.Since(startedAt), err
}
