package dlq

import (
	"context"
	"slices"
	"time"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/dlq/letter"
	"github.com/ackproxy/ackproxy/policy/dlq/source"
)

const archivedTime = 10 * time.Second // for the dead letter of one record

// archivedRun is a range of offsets that were delivered together, and whose last delivery ended without a dead letter.
// The broker archives such records, and tells nobody.
type archivedRun struct {
	again bool // an earlier check may have written the dead letters

	letter   letter.Letter // for the first offset
	last     int64
	records  policy.Records
	acquired time.Time
	existed  bool // each offset had a record
	late     bool // the member is still connected, and may yet reject or release the records
}

// marker is a transaction marker in a delivery that may be the last. When its lease lapses, the proxy may no longer
// have the batches, and there may be no source to ask.
type marker struct {
	topic     codec.UUID
	partition int32
	offset    int64
}

const markersKept = 10_000

// Delivered starts to read the settings of the group, so that its delivery limit is known when a last delivery
// lapses. It returns at once.
func (p *Policy) Delivered(d *policy.Delivery) {
	if p.deps.Limits != nil {
		p.deps.Limits.Delivered(d)
	}
	p.groups.Prefetch(d.Group)
	if slices.ContainsFunc(d.Acquired, func(a policy.Acquisition) bool { return a.DeliveryCount >= policy.MinDeliveryLimit }) {
		for _, offset := range d.Markers {
			p.markers.Add(marker{d.TopicID, d.Partition, offset}, struct{}{})
		}
	}
}

// Lapsed handles leases that ended without an acknowledgement. It returns at once. If the program does not call it, the
// policy neither counts nor dead-letters records that are lost this way.
func (p *Policy) Lapsed(l *policy.Lapse) {
	// Records that came again are not lost. A broker that restarts can deliver records again even after their last delivery.
	if l.Why == policy.Redelivered || l.Why == policy.LeaderChanged || l.Why == policy.BrokerClosed && !p.config.Infer {
		return
	}
	g := p.groups.Current(l.Group)
	limit := max(2, g.Limit) // no broker has a lower limit
	for _, a := range l.Acquired {
		r := archivedRun{last: a.Last, records: l.Records, acquired: a.Acquired, existed: a.Dense, letter: letter.Letter{Group: l.Group, Member: l.Member,
			Topic: l.Topic, TopicID: l.TopicID, Partition: l.Partition, Offset: a.First, DeliveryCount: a.DeliveryCount, Reason: letter.LockExpiredAtLimit,
			Message: letter.MessageAtLimit, Time: p.deps.Now()}}
		if l.Client != nil { // rules may choose the topic by it
			r.letter.Principal = l.Client.Principal.Name
		}
		r.late = l.Why == policy.LockExpired && l.Client != nil
		switch {
		case lettered(a, g.Limit):
		case int(a.DeliveryCount) >= limit && (g.FromBroker || !g.Readable): // otherwise the true limit is about to be known
			p.archive(r)
		case a.Forwarded != policy.Release: // a Release has been checked already
			p.recheck(&g, r)
		}
	}
}

// archive queues a range for lose. If too many are waiting, it is only counted as lost.
func (p *Policy) archive(r archivedRun) {
	if !p.archived.add(r) {
		p.noteLoss(&r, r.letter.Offset, r.last)
	}
}

func (p *Policy) loseAll(all []archivedRun) {
	for i := range all {
		r := all[i]
		if !r.again {
			p.lose(&r)
			continue
		}
		at := sharePartition{r.letter.Group, policy.PartitionID{Topic: r.letter.TopicID, Index: r.letter.Partition}}
		for _, known := range p.written.within(at, r.letter.Offset, r.last) {
			if !known.Value.exists {
				r.letter.Offset = known.First
				r.last = known.Last
				p.lose(&r)
			}
		}
	}
}

// lose handles records that were archived. If they were acknowledged, or if the configuration says so, it writes their
// dead letters. It counts the records that have none.
func (p *Policy) lose(r *archivedRun) {
	ctx, cancel := context.WithTimeout(p.tasks.Context(), archivedTime)
	defer cancel()
	fetch := p.source.Reader(r.letter.TopicID, r.letter.Partition)
	defer fetch.Close()
	if r.letter.Topic == "" { // the proxy has not seen the name
		r.letter.Topic = fetch.Name(ctx)
	}
	if g := p.groups.Get(ctx, r.letter.Group); p.config.StandDown && g.BrokerQueue.Works(r.letter.Topic) {
		return // the broker has written the dead letters
	}
	unlettered := r.letter.Offset // the offsets from here to the current one have a record, and got no dead letter
	write := p.config.Infer || r.letter.Reason != letter.LockExpiredAtLimit
	for (write || !r.existed) && r.letter.Offset <= r.last && p.tasks.Context().Err() == nil {
		one := r.letter
		var lost bool
		switch {
		case p.markers.Contains(marker{one.TopicID, one.Partition, one.Offset}):
		case write:
			lost = !p.infer(&one, r, fetch)
		default:
			lost, _ = payload(ctx, r.records, &one, fetch, false)
		}
		if !lost {
			p.noteLoss(r, unlettered, r.letter.Offset-1)
			unlettered = r.letter.Offset + 1
		}
		r.letter.Offset++
		if r.letter.Offset-unlettered >= int64(p.config.MaxLetters) { // a whole part has failed, and other ranges wait
			break
		}
	}
	p.noteLoss(r, unlettered, r.last)
}

// infer writes the dead letter for one such record, if it needs one. It returns false if that was not possible.
func (p *Policy) infer(l *letter.Letter, r *archivedRun, fetch *source.Reader) bool {
	it := &item{offset: l.Offset, acquired: r.acquired}
	w := &work{policy: p, parts: []part{{items: []*item{it}}}}
	producing, cancel := w.beginArchived()
	defer cancel()
	w.expect()
	w.start(producing, it, &origin{letter: func(*item) *letter.Letter { return new(*l) }, records: r.records, fetch: fetch, existed: r.existed})
	w.await(producing)
	w.save(w.all)
	it.drop()
	if it.fate == skipped {
		return true
	}
	if it.fate == pending { // it could not be saved anywhere
		it.fate = forwarded
	}
	p.remember(sharePartition{l.Group, policy.PartitionID{Topic: l.TopicID, Index: l.Partition}}, it, l.Time)
	p.report(it, l)
	p.metrics.fates[it.fate].Inc()
	return it.fate != forwarded
}
