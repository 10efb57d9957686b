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
	// maxPollsPerAckMode is the maximum number of consecutive polls that acknowledge in the same way.
	maxPollsPerAckMode = 3

	// The faulty member works well at first. Then each job takes so long that its partition falls behind.
	faultAfter = 15 * time.Second
	faultyJob  = 40 * time.Millisecond
)

// behaviour is how a member differs from a member in a run with --once.
type behaviour struct {
	// until this is closed, the member works slowly, so that there is something to see; may be nil
	slowUntil <-chan struct{}
	faulty    bool // after faultAfter, it releases most records that it gets
}

// member is one consumer of the share group. It acknowledges each record according to the pattern, and reports it to
// the tally.
type member struct {
	name      string
	cl        *kgo.Client
	pattern   ackPattern
	tally     *tally
	latecomer *nonHolderClient
	addNote   func(string)

	rng *rand.Rand
	// whether to flush after a poll, which sends the acknowledgements with ShareAcknowledge; otherwise the next
	// ShareFetch carries them
	flush bool
	left  int // polls until flush changes

	behaviour
	startedAt time.Time

	mu       sync.Mutex
	buffered map[recordPosition]bool // records that the client has fetched and the member has not polled yet
}

type recordPosition struct {
	topic     string
	partition int32
	offset    int64
}

// String returns the position as commands take it.
func (p recordPosition) String() string {
	return fmt.Sprintf("%s/%d/%d", p.topic, p.partition, p.offset)
}

func positionOfRecord(r *kgo.Record) recordPosition {
	return recordPosition{topic: r.Topic, partition: r.Partition, offset: r.Offset}
}

func memberName(number int) string { return fmt.Sprintf("member-%d", number) }

// newMember joins the group. The caller must close the member.
func newMember(
	s *environment,
	number int,
	p ackPattern,
	b behaviour,
	l *nonHolderClient,
	note func(string),
) (*member, error) {
	name := memberName(number)
	m := &member{
		name:      name,
		pattern:   p,
		behaviour: b,
		startedAt: time.Now(),
		rng:       p.newMemberRand(number),
		tally:     l.tally,
		latecomer: l,
		addNote:   note,
		buffered:  map[recordPosition]bool{},
	}

	var err error
	m.cl, err = s.newClient(name, kgo.SeedBrokers(s.apps[(number-1)%len(s.apps)].Server().Addr()),
		kgo.ConsumeTopics(topicNames...), kgo.ShareGroup(group), kgo.WithHooks(m), kgo.ShareAckCallback(m.onAckResults),
		kgo.ShareMaxRecords(fetchMax), kgo.ShareMaxRecordsStrict(), kgo.FetchMaxWait(fetchWait),
		kgo.MaxConcurrentFetches(MaxBrokers)) // by default, strict clients ask one broker at a time and wait for it
	return m, err
}

// OnFetchRecordBuffered is called for each record that the client fetched.
func (m *member) OnFetchRecordBuffered(r *kgo.Record) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.buffered[positionOfRecord(r)] = true
}

// OnFetchRecordUnbuffered is called for each record that is being polled, or that a closing client releases.
func (m *member) OnFetchRecordUnbuffered(r *kgo.Record, polled bool) {
	if !polled {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.buffered, positionOfRecord(r))
}

// OnBrokerRead is called for each response. A missing response ends the connection and its session. Then the client
// drops acknowledgements that it has not sent: kgo waits for a ShareFetch five seconds longer than the broker may take.
func (m *member) OnBrokerRead(b kgo.BrokerMetadata, key int16, _ int, wait, read time.Duration, err error) {
	closedForTakeOut := m.slowUntil != nil && errors.Is(err, io.EOF) // a lost acknowledgement has a note of its own
	if err != nil && !closedForTakeOut {
		took := (wait + read).Round(time.Millisecond)
		m.addNote(fmt.Sprintf("%s: no response to %s from broker %d after %s: %v",
			m.name, kmsg.NameForKey(key), b.NodeID, took, err))
	}
}

// onAckResults receives the results of acknowledgements, for each partition.
func (m *member) onAckResults(_ *kgo.Client, results kgo.ShareAckResults) {
	for _, r := range results {
		if r.Err != nil {
			m.addNote(m.name + ": acknowledgements of " + r.Topic + " failed: " + r.Err.Error())
		}
	}
}

// run polls records and acknowledges all of them, until ctx is cancelled.
func (m *member) run(ctx context.Context) {
	for {
		fetches := m.cl.PollFetches(ctx)
		if m.slowUntil != nil && fetches.NumRecords() > 0 {
			m.simulateWork(ctx, fetches.NumRecords())
		}

		fetches.EachRecord(m.acknowledgeRecord)
		if ctx.Err() != nil || fetches.IsClientClosed() {
			return
		}

		fetches.EachError(func(topic string, _ int32, err error) {
			m.addNote(m.name + ": " + topic + ": " + err.Error())
		})

		if fetches.NumRecords() == 0 || !m.decideFlush() {
			continue
		}
		if err := m.cl.FlushAcks(ctx); err != nil && ctx.Err() == nil {
			m.addNote(m.name + ": flush: " + err.Error())
		}
	}
}

func (m *member) isFailing() bool { return m.faulty && time.Since(m.startedAt) > faultAfter }

// simulateWork simulates the time for processing records.
func (m *member) simulateWork(ctx context.Context, records int) {
	took := time.Duration(200+m.rng.IntN(1000)) * time.Millisecond
	if m.isFailing() {
		took = time.Duration(records) * faultyJob
	}
	ctx, cancel := context.WithTimeout(ctx, took)
	defer cancel()
	select {
	case <-ctx.Done():
	case <-m.slowUntil:
	}
}

// decideFlush reports whether to flush after this poll.
func (m *member) decideFlush() (shouldFlush bool) {
	m.left--
	if m.left < 0 {
		m.flush, m.left = !m.flush, m.rng.IntN(maxPollsPerAckMode)
	}
	return m.flush
}

func (m *member) acknowledgeRecord(r *kgo.Record) {
	status := m.pattern.chooseAckType(r.Topic, r.Partition, r.Offset, r.DeliveryCount())
	if m.isFailing() && m.pattern.faultyMemberReleases(r.Topic, r.Partition, r.Offset, r.DeliveryCount()) {
		status = kgo.AckRelease
	}
	if jobStatus, isRetriedJob := m.chooseAckForRetriedJob(r); isRetriedJob {
		status = jobStatus
	}

	m.tally.countDeliveries(1)
	if m.pattern.nonHolderAlsoAccepts(r.Topic, r.Partition, r.Offset, r.DeliveryCount()) {
		if err := m.latecomer.acceptOthersRecord(r); err != nil {
			m.addNote(err.Error())
		}
	}

	m.tally.addMemberAck(ack{
		group:     group,
		topic:     r.Topic,
		partition: r.Partition,
		offset:    r.Offset,
		kind:      status.String(),
		member:    m.name,
	})
	r.Ack(status)
}

// close leaves the group. The end of the session sends the remaining acknowledgements. It also releases the records
// that the client has fetched and the member has not polled. These releases count as the member's.
func (m *member) close(ctx context.Context) {
	if err := m.cl.LeaveGroupContext(ctx); err != nil {
		m.addNote(m.name + ": leaving: " + err.Error())
	}

	m.cl.Close()
	m.mu.Lock()
	defer m.mu.Unlock()

	for p := range m.buffered {
		m.tally.countDeliveries(1)
		m.tally.addMemberAck(ack{
			group:     group,
			topic:     p.topic,
			partition: p.partition,
			offset:    p.offset,
			kind:      kgo.AckRelease.String(),
			member:    m.name,
		})
	}
}
