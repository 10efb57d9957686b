package redrive

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// place identifies a partition.
type place struct {
	topic     string
	partition int32
}

// span is the part of a partition that is still to be read, from next up to but not including end.
type span struct {
	start, next, end int64
	younger          int64 // offsets after a dead letter that is not old enough yet; they were before end until it was found
}

// positions has the position in each partition, and its end at the beginning of the run. Later records are not read.
type positions map[place]*span

// spans returns what the topics contain now, starting from the committed offsets if there are any. A topic that does
// not exist is an error.
func spans(ctx context.Context, client *kgo.Client, topics []string, committed kadm.OffsetResponses) (positions, error) {
	adm := kadm.NewClient(client)
	starts, err := adm.ListStartOffsets(ctx, topics...)
	if err := listed(starts, err); err != nil {
		return nil, fmt.Errorf("list the first offsets: %w", err)
	}
	ends, err := adm.ListCommittedOffsets(ctx, topics...)
	if err := listed(ends, err); err != nil {
		return nil, fmt.Errorf("list the last offsets: %w", err)
	}
	all := make(positions)
	for _, topic := range topics {
		if len(ends[topic]) == 0 {
			return nil, fmt.Errorf("topic %s: %w", topic, kerr.UnknownTopicOrPartition)
		}
		for p, end := range ends[topic] {
			s := &span{end: end.Offset}
			if first, ok := starts.Lookup(topic, p); ok {
				s.next = first.Offset
			}
			if at, ok := committed.Lookup(topic, p); ok && at.At > s.next {
				s.next = at.At
			}
			s.start = s.next
			all[place{topic, p}] = s
		}
	}
	return all, nil
}

// spansSince returns what a topic contains from a time on.
func spansSince(ctx context.Context, client *kgo.Client, topic string, since time.Time) (positions, error) {
	firsts, err := kadm.NewClient(client).ListOffsetsAfterMilli(ctx, max(since.UnixMilli(), 0), topic)
	if err := listed(firsts, err); err != nil {
		return nil, fmt.Errorf("list offsets by time: %w", err)
	}
	all, err := spans(ctx, client, []string{topic}, nil)
	for at, s := range all {
		s.next = min(max(s.next, firsts[topic][at.partition].Offset), s.end)
	}
	return all, err
}

// listed returns the first error in a list of offsets.
func listed(all kadm.ListedOffsets, err error) error {
	all.Each(func(o kadm.ListedOffset) {
		if err == nil && o.Err != nil {
			err = fmt.Errorf("topic %s: %w", o.Topic, o.Err)
		}
	})
	return err
}

// take notes that a record was read. It reports whether the record is within its span and is not a control record.
func (p positions) take(r *kgo.Record) bool {
	s := p[place{r.Topic, r.Partition}]
	if s == nil { // the partition was created after the start
		return false
	}
	s.next = max(s.next, min(r.Offset+1, s.end))
	return s.start <= r.Offset && r.Offset < s.end && !r.Attrs.IsControl()
}

// stop ends the reading of a partition before a record, for this run.
func (p positions) stop(r *kgo.Record) {
	if s := p[place{r.Topic, r.Partition}]; s != nil && s.next <= r.Offset && r.Offset < s.end {
		s.younger += s.end - r.Offset
		s.end = r.Offset
	}
}

// younger returns how many offsets stop has excluded.
func (p positions) younger() (n int64) {
	for _, s := range p {
		n += s.younger
	}
	return n
}

// bound changes a transaction so that it commits only the positions of records that were taken. The client would commit
// everything that it has polled, including records after the end. Without a history, it commits legacy positions.
func (p positions) bound(q *kmsg.TxnOffsetCommitRequest, withHistory bool) {
	for i := range q.Topics {
		t := &q.Topics[i]
		t.Partitions = slices.DeleteFunc(t.Partitions, func(c kmsg.TxnOffsetCommitRequestTopicPartition) bool {
			return p[place{t.Topic, c.Partition}] == nil
		})
		for j := range t.Partitions {
			c := &t.Partitions[j]
			c.Offset = min(c.Offset, p[place{t.Topic, c.Partition}].next)
			if withHistory {
				c.Metadata = new(positionPrefix + strconv.Itoa(positionVersion))
			}
		}
	}
	q.Topics = slices.DeleteFunc(q.Topics, func(t kmsg.TxnOffsetCommitRequestTopic) bool { return len(t.Partitions) == 0 })
}

// reached reports whether everything was read.
func (p positions) reached() bool {
	for _, s := range p {
		if s.next < s.end {
			return false
		}
	}
	return true
}

// done returns how many offsets were read, and how many there are in total.
func (p positions) done() (done, total int64) {
	for _, s := range p {
		total += max(0, s.end-s.start)
		done += min(s.next, s.end) - min(s.start, s.end)
	}
	return done, total
}

func (p positions) copy() positions {
	c := make(positions, len(p))
	for at, s := range p {
		one := *s
		c[at] = &one
	}
	return c
}

func (p positions) restore(to positions) {
	for at, s := range p {
		*to[at] = *s
	}
}

func (p positions) sorted() []place {
	return slices.SortedFunc(maps.Keys(p), func(a, b place) int {
		return cmp.Or(cmp.Compare(a.topic, b.topic), cmp.Compare(a.partition, b.partition))
	})
}

// finished returns the partitions that were read to their end.
func (p positions) finished() map[string][]int32 {
	all := map[string][]int32{}
	for at, s := range p {
		if s.next >= s.end {
			all[at.topic] = append(all[at.topic], at.partition)
		}
	}
	return all
}

// maxFetches limits the memory for records that are read ahead, however many brokers there are.
const maxFetches = 3

// reading returns the options for reading committed records. Control records are included, because they also advance
// the position.
func reading() []kgo.Opt {
	return []kgo.Opt{kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.KeepControlRecords(), kgo.FetchMaxWait(500 * time.Millisecond),
		kgo.FetchMaxBytes(fetchBytes), kgo.MaxConcurrentFetches(maxFetches)}
}

// quiet is how long a broker may send nothing although there are more records.
const quiet = 30 * time.Second

// batch is the largest number of records to read at a time.
const batch = 1000

func records(ctx context.Context, poll func(context.Context, int) kgo.Fetches, most int) ([]*kgo.Record, error) {
	one, cancel := context.WithTimeout(ctx, quiet)
	defer cancel()
	f := poll(one, most)
	if ctx.Err() != nil {
		return nil, ctx.Err()
	}
	if one.Err() != nil {
		return nil, fmt.Errorf("the brokers sent nothing for %s", quiet)
	}
	return f.Records(), f.Err()
}
