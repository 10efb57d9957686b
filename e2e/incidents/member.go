package incidents

import (
	"cmp"
	"context"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/e2e/attack"
	"github.com/ackproxy/ackproxy/e2e/kafka"
	"github.com/ackproxy/ackproxy/internal/testkit"
)

// Types of acknowledgements.
const accept, release, reject, renew int8 = 1, 2, 3, 4

// member sends its requests itself. A client library fetches ahead, and its application would not know all deliveries.
type member struct {
	role
	*run
	stage *stage
	rng   *rand.Rand

	conn     *attack.Conn
	identity attack.Member
	dead     []*attack.Conn // of its earlier lives, which hang
}

// batch is what one fetch has returned.
type batch struct {
	asked, received time.Time // the lock began between these
	deliveries      []*delivery
}

// errLeft ends a member that has played its part.
var errLeft = errors.New("the member has left")

func (m *member) play(ctx context.Context) error {
	defer func() {
		for _, c := range append(m.dead, m.conn) {
			if c != nil {
				c.Close()
			}
		}
	}()
	err := kafka.Sleep(ctx, m.locks(m.joins))
	if err == nil {
		err = m.join()
	}
	for n := 0; err == nil && !m.stage.done(); {
		var b *batch
		if b, err = m.fetch(); err == nil && len(b.deliveries) > 0 {
			n++
			err = m.handle(ctx, n, b)
		}
		if err == nil {
			err = kafka.Sleep(ctx, m.locks(m.pause))
		}
	}
	if err == nil {
		err = m.closeSession()
	}
	if errors.Is(err, errLeft) || ctx.Err() != nil {
		return nil
	}
	return err
}

// join connects, with a new member id.
func (m *member) join() (err error) {
	if m.conn, err = attack.Dial(m.pods[m.pod].Bootstrap(), ""); err != nil {
		return err
	}
	m.conn.ClientID = m.clientID
	id := binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, m.rng.Uint64()), m.rng.Uint64())
	m.identity = attack.Member{Group: m.stage.name, ID: base64.RawURLEncoding.EncodeToString(id)}
	metadata := kmsg.NewPtrMetadataRequest() // from which the proxy learns the name of the topic
	metadata.Version = 12
	metadata.Topics = []kmsg.MetadataRequestTopic{{Topic: &m.stage.name}}
	_, err = m.conn.Ask(metadata)
	return err
}

func (m *member) ask(q kmsg.Request) (kmsg.Response, error) {
	if err := m.conn.SetDeadline(time.Now().Add(time.Minute)); err != nil {
		return nil, err
	}
	m.identity.Epoch++
	return m.conn.Ask(q)
}

func (m *member) fetch() (*batch, error) {
	var partitions []attack.Ack
	for p := range m.stage.partitions {
		partitions = append(partitions, attack.Ack{Topic: m.stage.topicID, Partition: p, Last: -1})
	}
	b := &batch{asked: time.Now()}
	response, err := m.ask(m.identity.Fetch(m.batch, partitions...))
	if err != nil {
		return nil, err
	}
	b.received = time.Now()
	answer := response.(*kmsg.ShareFetchResponse)
	if answer.ErrorCode != 0 {
		return nil, fmt.Errorf("fetch: error %d", answer.ErrorCode)
	}
	l := &m.stage.ledger
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, t := range answer.Topics {
		for _, p := range t.Partitions {
			for _, r := range p.AcquiredRecords {
				for offset := r.FirstOffset; offset <= r.LastOffset; offset++ {
					d := &delivery{place: place{p.Partition, offset}, count: r.DeliveryCount, pod: m.pod, memberID: m.identity.ID}
					if m.stage.transactions && !l.produced[d.place] { // a marker
						continue
					}
					b.deliveries = append(b.deliveries, d)
					l.deliveries = append(l.deliveries, d)
				}
			}
		}
	}
	slices.SortFunc(b.deliveries, func(a, b *delivery) int {
		return cmp.Or(cmp.Compare(a.partition, b.partition), cmp.Compare(a.offset, b.offset))
	})
	return b, nil
}

func (m *member) handle(ctx context.Context, n int, b *batch) error {
	var what mishap
	if m.mishap != nil {
		what = m.mishap(n)
	}
	if what.kind != none {
		m.stage.ledger.with(func() { m.stage.ledger.mishaps++ })
	}
	switch what.kind {
	case works:
		if err := kafka.Sleep(ctx, m.locks(what.locks)); err != nil {
			return err
		}
		return m.acknowledge(b, b.deliveries, what.locks > 1)
	case renews:
		return m.longJob(ctx, b, what.locks)
	case hangs:
		err := kafka.Sleep(ctx, m.locks(what.locks))
		m.end(b, abandoned)
		m.dead = append(m.dead, m.conn)
		return errors.Join(err, m.join())
	case crashes:
		m.end(b, abandoned)
		return errors.Join(m.conn.Close(), m.join())
	case closes:
		err := m.closeSession()
		m.checkInTime(b.asked)
		m.end(b, unseen)
		return cmp.Or(err, errLeft)
	case podDies:
		return cmp.Or(m.killPod(ctx, b), errLeft)
	}
	err := m.acknowledge(b, b.deliveries, false)
	if err != nil || what.kind == none {
		return err
	}
	err = errors.Join(m.closeSession(), m.conn.Close())
	if what.kind == podLeaves {
		err = errors.Join(err, m.pods[m.pod].Stop())
	}
	return cmp.Or(err, errLeft)
}

func (m *member) end(b *batch, how ending) {
	m.stage.ledger.with(func() {
		for _, d := range b.deliveries {
			d.ending = how
		}
	})
}

// checkInTime notes if a lock that began after a time may have expired against the plan.
func (m *member) checkInTime(since time.Time) {
	if took := time.Since(since); took > m.locks(0.95) {
		m.stage.ledger.with(func() { m.stage.ledger.disturbed = fmt.Sprintf("a member on %s took %s", m.pod, took) })
	}
}

func (m *member) decide(d *delivery) int8 {
	draw := m.rng.Float64()
	switch {
	case m.poison > 0 && d.offset%m.poison == m.poison-1:
		return release
	case m.badFrom <= d.offset && d.offset < m.badTo:
		return reject
	case d.count > 1:
		return accept
	case draw < m.releases:
		return release
	case draw < m.releases+m.rejects:
		return reject
	}
	return accept
}

// send acknowledges records, and returns the broker's error for each partition.
func (m *member) send(deliveries []*delivery, types []int8) (map[int32]int16, error) {
	q := m.identity.Acknowledge().(*kmsg.ShareAcknowledgeRequest)
	t := kmsg.ShareAcknowledgeRequestTopic{TopicID: m.stage.topicID}
	for i, d := range deliveries {
		if i == 0 || deliveries[i-1].partition != d.partition {
			t.Partitions = append(t.Partitions, kmsg.ShareAcknowledgeRequestTopicPartition{Partition: d.partition})
		}
		p := &t.Partitions[len(t.Partitions)-1]
		p.AcknowledgementBatches = append(p.AcknowledgementBatches, kmsg.ShareAcknowledgeRequestTopicPartitionAcknowledgementBatch{
			FirstOffset: d.offset, LastOffset: d.offset, AcknowledgeTypes: []int8{types[i]}})
	}
	q.Topics = append(q.Topics, t)
	q.IsRenewAck = slices.Contains(types, renew)
	response, err := m.ask(q)
	if err != nil {
		return nil, err
	}
	answer := response.(*kmsg.ShareAcknowledgeResponse)
	if answer.ErrorCode != 0 {
		return nil, fmt.Errorf("acknowledge: error %d", answer.ErrorCode)
	}
	codes := map[int32]int16{}
	for _, t := range answer.Topics {
		for _, p := range t.Partitions {
			codes[p.Partition] = p.ErrorCode
		}
	}
	return codes, nil
}

// acknowledge ends deliveries. A broker may report no error for a late acknowledgement, but does not apply it.
func (m *member) acknowledge(b *batch, deliveries []*delivery, late bool) error {
	if len(deliveries) == 0 {
		return nil
	}
	var types []int8
	for _, d := range deliveries {
		types = append(types, m.decide(d))
	}
	codes, err := m.send(deliveries, types)
	if !late {
		m.checkInTime(b.asked)
	}
	m.stage.ledger.with(func() {
		for i, d := range deliveries {
			d.refused = codes[d.partition] != 0
			d.ending = map[int8]ending{accept: accepted, release: released, reject: rejected}[types[i]]
			if late || d.refused {
				d.ending = abandoned
			}
			cameAgain := func(o *delivery) bool { return o.place == d.place && o.count > d.count }
			switch l := &m.stage.ledger; {
			case d.refused && !late:
				l.disturbed = fmt.Sprintf("an acknowledgement in time got the error %d", codes[d.partition])
			case late && !d.refused && d.count < deliveryLimit && !slices.ContainsFunc(l.deliveries, cameAgain):
				l.disturbed = "the broker was late to end a lock"
			}
		}
	})
	return err
}

// longJob finishes a batch except for its first record, which it renews.
func (m *member) longJob(ctx context.Context, b *batch, locks float64) error {
	err := m.acknowledge(b, b.deliveries[1:], false)
	job := b.deliveries[:1]
	m.stage.ledger.with(func() { job[0].endless = locks == 0 })
	for err == nil && (locks == 0 || time.Since(b.received) < m.locks(locks)) {
		asked := time.Now()
		if _, err = m.send(job, []int8{renew}); err != nil {
			return err
		}
		m.checkInTime(b.asked)
		b.asked = asked
		err = kafka.Sleep(ctx, m.locks(0.25))
	}
	if err != nil {
		return err
	}
	return m.acknowledge(b, job, false)
}

func (m *member) closeSession() error {
	m.identity.Epoch = -1
	_, err := m.ask(m.identity.Acknowledge())
	return err
}

// killPod kills the member's proxy once the delivery is in its log. What dies with a pod, no report can know.
func (m *member) killPod(ctx context.Context, b *batch) error {
	pod := m.pods[m.pod]
	var want int
	m.stage.ledger.with(func() { want = m.stage.ledger.counts()[m.identity.ID].Delivered })
	err := testkit.Until(ctx, "the delivery to be logged", func(context.Context) bool {
		log, _ := os.ReadFile(pod.Audit) // the next try shows a lasting error
		return deliveredIn(string(log)) >= want
	})
	err = errors.Join(err, pod.Kill())
	m.stage.ledger.with(func() { m.stage.ledger.killedAt = time.Now() })
	m.checkInTime(b.asked)
	m.end(b, abandoned)
	return err
}

// deliveredIn adds up the records of the share.acquire lines in a log.
func deliveredIn(log string) (records int) {
	for line := range strings.Lines(log) {
		_, rest, found := strings.Cut(line, `"records":`)
		var n int
		if _, err := fmt.Sscanf(rest, "%d", &n); found && err == nil && strings.Contains(line, `"type":"share.acquire"`) {
			records += n
		}
	}
	return records
}
