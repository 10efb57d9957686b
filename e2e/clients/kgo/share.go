package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"sort"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// flushTime limits FlushAcks. Without it, FlushAcks would not return while a failed acknowledgement waits for the next
// fetch.
const flushTime = 10 * time.Second

type key struct {
	partition int32
	offset    int64
}

// batch is the acknowledgements of one partition that were marked together. The library reports results by partition,
// without offsets, in the order of its requests. A request carries all pending acknowledgements of the partition.
type batch map[int64]kgo.AckStatus

type member struct {
	args
	cl *kgo.Client

	mu      sync.Mutex
	waiting map[int32][]batch
	settled map[key]bool
}

func share(ctx context.Context, a args) error {
	m := &member{args: a, waiting: map[int32][]batch{}, settled: map[key]bool{}}
	o, err := options(a)
	if err != nil {
		return err
	}
	o = append(o, kgo.ConsumeTopics(a.topic), kgo.ShareGroup(a.group), kgo.ShareAckCallback(m.results))
	if a.settings != "default" {
		o = append(o, kgo.FetchMaxWait(500*time.Millisecond), kgo.ShareMaxRecords(int32(a.maxPoll)),
			// One fetch for each poll. The library would release prefetched records that are never polled, and it would
			// acknowledge the records of a late answer before the application sees them.
			kgo.MaxConcurrentFetches(0))
	}
	if a.pollErrors == "report" {
		o = append(o, kgo.KeepRetryableFetchErrors())
	}
	if a.acquire == "record_limit" {
		o = append(o, kgo.ShareMaxRecordsStrict())
	}
	if m.cl, err = kgo.NewClient(o...); err != nil {
		return err
	}
	for ctx.Err() == nil && !m.done() {
		m.handle(m.poll(ctx))
	}
	m.flush() // the records of the last poll
	m.cl.Close()
	say("closed", fields{"settled": len(m.settled)})
	return nil
}

func (m *member) done() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.count > 0 && len(m.settled) >= m.count
}

// poll waits for records. It returns early enough to handle the results of acknowledgements.
func (m *member) poll(ctx context.Context) []*kgo.Record {
	ctx, cancel := context.WithTimeout(ctx, 500*time.Millisecond)
	defer cancel()
	fetches := m.cl.PollFetches(ctx)
	for _, e := range fetches.Errors() {
		if m.pollErrors == "report" && e.Topic != "" { // the end of ctx has no topic
			say("poll_error", fields{"error": fmt.Sprintf("%s/%d: %v", e.Topic, e.Partition, e.Err)})
		}
	}
	return fetches.Records()
}

func (m *member) handle(records []*kgo.Record) {
	if len(records) == 0 {
		return
	}
	// A fetch can leave before the previous poll is marked. One request would then carry two batches and get one result,
	// and the member would never reach its count.
	if m.count > 0 && m.awaitsResult(records) {
		m.flush()
	}
	say("poll", fields{})
	time.Sleep(time.Duration(m.pollWork) * time.Millisecond)
	for range records {
		if m.failFast == 0 || !m.inOutage() {
			time.Sleep(time.Duration(m.work) * time.Millisecond)
		}
	}
	explicit, sync := strings.HasPrefix(m.mode, "explicit"), strings.HasSuffix(m.mode, "sync")
	if explicit {
		m.acknowledge(records)
	} else {
		all := map[*kgo.Record]kgo.AckStatus{}
		for _, r := range records {
			all[r] = kgo.AckAccept
		}
		m.ask(records, all)
		if sync { // the library flushes only marked records; without a mark, the next poll would accept them
			m.cl.MarkAcks(kgo.AckAccept)
		}
	}
	if sync {
		m.flush()
	}
}

func (m *member) inOutage() bool {
	_, err := os.Stat(m.outage)
	return err == nil
}

// awaitsResult reports whether the partition of any record has a batch without a result.
func (m *member) awaitsResult(records []*kgo.Record) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.ContainsFunc(records, func(r *kgo.Record) bool { return len(m.waiting[r.Partition]) > 0 })
}

// acknowledge renews some records first, waits for the results, and then gives all records their final acknowledgement.
func (m *member) acknowledge(records []*kgo.Record) {
	final, renew := map[*kgo.Record]kgo.AckStatus{}, map[*kgo.Record]kgo.AckStatus{}
	for _, r := range records {
		final[r] = kgo.AckAccept
		if m.inOutage() && r.Offset%int64(m.outageEvery) == 0 || rand.IntN(100) < m.failures {
			final[r] = kgo.AckReject
			continue
		}
		if m.poison > 0 && r.Offset%int64(m.poison) == 0 {
			final[r] = kgo.AckRelease
			continue
		}
		if m.work > 0 {
			continue
		}
		sum := m.seed*31 + int(r.Partition)*7 + int(r.Offset)*13
		if m.rejects > 0 {
			if sum%100 < m.rejects {
				final[r] = m.releaseOrReject(r)
			}
			continue
		}
		if r.DeliveryCount() > 1 {
			continue
		}
		switch sum % 10 {
		case 0:
			final[r] = kgo.AckRelease
		case 1:
			final[r] = kgo.AckReject
		case 2:
			if m.renew && r.Offset < 100 {
				renew[r] = kgo.AckRenew
			}
		}
	}
	if len(renew) > 0 {
		m.flush() // pending acknowledgements get their results before the renewals do
		m.mark(records, renew)
		m.flush()
	}
	m.mark(records, final)
}

// releaseOrReject releases a record at its first delivery and rejects it when it is redelivered.
func (m *member) releaseOrReject(r *kgo.Record) kgo.AckStatus {
	if r.DeliveryCount() > 1 {
		return kgo.AckReject
	}
	return kgo.AckRelease
}

func (m *member) mark(records []*kgo.Record, types map[*kgo.Record]kgo.AckStatus) {
	m.ask(records, types)
	same := map[kgo.AckStatus][]*kgo.Record{}
	for r, t := range types {
		same[t] = append(same[t], r)
	}
	for t, rs := range same {
		m.cl.MarkAcks(t, rs...)
	}
}

// ask prints the acknowledgements and remembers them, in the order of the records, before the library gets them.
func (m *member) ask(records []*kgo.Record, types map[*kgo.Record]kgo.AckStatus) {
	m.mu.Lock()
	defer m.mu.Unlock()
	batches := map[int32]batch{}
	for _, r := range records {
		t, ok := types[r]
		if !ok {
			continue
		}
		if batches[r.Partition] == nil {
			batches[r.Partition] = batch{}
		}
		batches[r.Partition][r.Offset] = t
		say("ack", fields{"topic": r.Topic, "partition": r.Partition, "offset": r.Offset, "delivery_count": r.DeliveryCount(), "type": t.String()})
	}
	for p, b := range batches {
		m.waiting[p] = append(m.waiting[p], b)
	}
}

// flush waits for all results. If a batch still has none, the library retried it together with later ones after an
// error, and its own result is unknown.
func (m *member) flush() {
	ctx, cancel := context.WithTimeout(context.Background(), flushTime)
	defer cancel()
	if err := m.cl.FlushAcks(ctx); err != nil {
		say("error", fields{"error": "flush: " + err.Error()})
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	for p, left := range m.waiting {
		if len(left) > 0 {
			say("error", fields{"error": fmt.Sprintf("partition %d: %d batches without a result", p, len(left))})
		}
	}
	clear(m.waiting)
}

// results assigns each result to the oldest waiting batch of its partition.
func (m *member) results(_ *kgo.Client, rs kgo.ShareAckResults) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, r := range rs {
		w := m.waiting[r.Partition]
		if len(w) == 0 {
			say("error", fields{"error": "a result for no acknowledgement"})
			continue
		}
		m.waiting[r.Partition] = w[1:]
		offsets := []int64{}
		for o, t := range w[0] {
			offsets = append(offsets, o)
			if r.Err == nil && (t == kgo.AckAccept || t == kgo.AckReject) {
				m.settled[key{r.Partition, o}] = true
			}
		}
		sort.Slice(offsets, func(i, j int) bool { return offsets[i] < offsets[j] })
		say("result", fields{"topic": r.Topic, "partition": r.Partition, "offsets": offsets, "error": text(r.Err)})
	}
}
