package demo

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	// fetchMax is how many records a member fetches at a time. fetchWait is how long the broker waits for new records.
	// It is short, because acknowledgements in the next fetch, and a flush, have to wait for the current fetch.
	fetchMax  = 50
	fetchWait = 100 * time.Millisecond
	// sameWay is the maximum number of consecutive polls that acknowledge in the same way.
	sameWay = 3

	// The faulty member works well at first. Then each job takes so long that its partition falls behind.
	faultAfter = 15 * time.Second
	faultyJob  = 40 * time.Millisecond
)

// behaviour is how a member differs from a member in a run with --once.
type behaviour struct {
	hurry  <-chan struct{} // until this is closed, the member works slowly, so that there is something to see; may be nil
	faulty bool            // after faultAfter, it releases most records that it gets
}

// member is one consumer of the share group. It acknowledges each record according to the pattern, and reports it to
// the tally.
type member struct {
	name    string
	cl      *kgo.Client
	pattern pattern
	tally   *tally
	late    *latecomer
	note    func(string)

	rng   *rand.Rand
	flush bool // whether to flush after a poll, which sends the acknowledgements with ShareAcknowledge; otherwise the next ShareFetch carries them
	left  int  // polls until flush changes

	behaviour
	began time.Time

	mu   sync.Mutex
	held map[place]bool // records that the client has fetched and the member has not polled yet
}

type place struct {
	topic     string
	partition int32
	offset    int64
}

func placeOf(r *kgo.Record) place { return place{r.Topic, r.Partition, r.Offset} }

func memberName(number int) string { return fmt.Sprintf("member-%d", number) }

// newMember joins the group. The caller must close the member.
func newMember(s *stage, number int, p pattern, b behaviour, l *latecomer, note func(string)) (*member, error) {
	name := memberName(number)
	m := &member{name: name, pattern: p, behaviour: b, began: time.Now(), rng: p.rng(number), tally: l.tally, late: l, note: note, held: map[place]bool{}}
	var err error
	m.cl, err = s.client(name, kgo.SeedBrokers(s.apps[(number-1)%len(s.apps)].Server().Addr()),
		kgo.ConsumeTopics(topicNames...), kgo.ShareGroup(group), kgo.WithHooks(m), kgo.ShareAckCallback(m.answered),
		kgo.ShareMaxRecords(fetchMax), kgo.ShareMaxRecordsStrict(), kgo.FetchMaxWait(fetchWait),
		kgo.MaxConcurrentFetches(MaxBrokers)) // by default, strict clients ask one broker at a time and wait for it
	return m, err
}

// OnFetchRecordBuffered is called for each record that the client fetched.
func (m *member) OnFetchRecordBuffered(r *kgo.Record) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.held[placeOf(r)] = true
}

// OnFetchRecordUnbuffered is called for each record that is being polled, or that a closing client releases.
func (m *member) OnFetchRecordUnbuffered(r *kgo.Record, polled bool) {
	if !polled {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.held, placeOf(r))
}

// OnBrokerRead is called for each response. A missing response ends the connection and its session. Then the client drops
// acknowledgements that it has not sent: kgo waits for a ShareFetch five seconds longer than the broker may take.
func (m *member) OnBrokerRead(b kgo.BrokerMetadata, key int16, _ int, wait, read time.Duration, err error) {
	closedForTakeOut := m.hurry != nil && errors.Is(err, io.EOF) // a lost acknowledgement has a note of its own
	if err != nil && !closedForTakeOut {
		took := (wait + read).Round(time.Millisecond)
		m.note(fmt.Sprintf("%s: no response to %s from broker %d after %s: %v", m.name, kmsg.NameForKey(key), b.NodeID, took, err))
	}
}

// responded receives the results of acknowledgements, for each partition.
func (m *member) answered(_ *kgo.Client, results kgo.ShareAckResults) {
	for _, r := range results {
		if r.Err != nil {
			m.note(m.name + ": acknowledgements of " + r.Topic + " failed: " + r.Err.Error())
		}
	}
}

// run polls records and acknowledges all of them, until ctx is cancelled.
func (m *member) run(ctx context.Context) {
	for {
		fetches := m.cl.PollFetches(ctx)
		if m.hurry != nil && fetches.NumRecords() > 0 {
			m.work(ctx, fetches.NumRecords())
		}
		fetches.EachRecord(m.settle)
		if ctx.Err() != nil || fetches.IsClientClosed() {
			return
		}
		fetches.EachError(func(topic string, _ int32, err error) { m.note(m.name + ": " + topic + ": " + err.Error()) })
		if fetches.NumRecords() == 0 || !m.flushes() {
			continue
		}
		if err := m.cl.FlushAcks(ctx); err != nil && ctx.Err() == nil {
			m.note(m.name + ": flush: " + err.Error())
		}
	}
}

func (m *member) isFailing() bool { return m.faulty && time.Since(m.began) > faultAfter }

// work simulates the time for processing records.
func (m *member) work(ctx context.Context, records int) {
	took := time.Duration(200+m.rng.IntN(1000)) * time.Millisecond
	if m.isFailing() {
		took = time.Duration(records) * faultyJob
	}
	ctx, cancel := context.WithTimeout(ctx, took)
	defer cancel()
	select {
	case <-ctx.Done():
	case <-m.hurry:
	}
}

// flushes reports whether to flush after this poll.
func (m *member) flushes() bool {
	m.left--
	if m.left < 0 {
		m.flush, m.left = !m.flush, m.rng.IntN(sameWay)
	}
	return m.flush
}

func (m *member) settle(r *kgo.Record) {
	status := m.pattern.decide(r.Topic, r.Partition, r.Offset, r.DeliveryCount())
	if m.isFailing() && m.pattern.fails(r.Topic, r.Partition, r.Offset, r.DeliveryCount()) {
		status = kgo.AckRelease
	}
	m.tally.delivered(1)
	if m.pattern.late(r.Topic, r.Partition, r.Offset, r.DeliveryCount()) {
		if err := m.late.accept(r); err != nil {
			m.note(err.Error())
		}
	}
	m.tally.acknowledged(ack{group, r.Topic, r.Partition, r.Offset, status.String(), m.name})
	r.Ack(status)
}

// close leaves the group. The end of the session sends the remaining acknowledgements. It also releases the records
// that the client has fetched and the member has not polled. These releases count as the member's.
func (m *member) close(ctx context.Context) {
	if err := m.cl.LeaveGroupContext(ctx); err != nil {
		m.note(m.name + ": leaving: " + err.Error())
	}
	m.cl.Close()
	m.mu.Lock()
	defer m.mu.Unlock()
	for p := range m.held {
		m.tally.delivered(1)
		m.tally.acknowledged(ack{group, p.topic, p.partition, p.offset, kgo.AckRelease.String(), m.name})
	}
}
