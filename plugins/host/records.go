package host

import (
	"context"
	"errors"
	"fmt"

	"google.golang.org/protobuf/proto"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/plugins/internal/wire"
	"github.com/ackproxy/ackproxy/plugins/pluginpb/ackproxy/policy/v1"
	"github.com/ackproxy/ackproxy/policy"
)

var errTooMany = errors.New("the plugin asked for too many records for one decision")

// telling sends the plugin the records that it asked for, for one request. Only the goroutine that waits for the answer
// uses it.
type telling struct {
	d       *decisions
	id      uint64
	q       *question
	of      *policy.Request
	data    []byte                   // records that are not sent yet
	sent    int                      // bytes for the whole request
	lookups int                      // for the whole request
	next    *policyv1.DecideResponse // message of the plugin that came meanwhile
}

var errSpoke = errors.New("the plugin answered before it got the records that it asked for")

// tell sends the requested records. It returns errSpoke if the plugin sends something else meanwhile. Other errors end
// the request.
func (t *telling) tell(ctx context.Context, wanted *policyv1.RecordsWanted) error {
	why := ""
	if err := t.all(ctx, wanted); errors.Is(err, errTooMany) || errors.Is(err, errNoRecords) {
		why = err.Error()
	} else if err != nil {
		return err
	}
	data := t.data
	t.data = nil
	return t.chunk(ctx, &policyv1.RecordsChunk{Data: data, Last: true, Error: why})
}

var errNoRecords = errors.New("the plugin must declare needs_records before it can read records")

func (t *telling) all(ctx context.Context, wanted *policyv1.RecordsWanted) error {
	if t.of.Records == nil {
		return errNoRecords
	}
	for _, w := range wanted.GetRanges() {
		if err := ctx.Err(); err != nil { // each range needs a search through all partitions
			return err
		}
		for i := range t.of.Partitions {
			p := &t.of.Partitions[i]
			if string(p.TopicID[:]) != string(w.GetTopicId()) || p.Index != w.GetPartition() {
				continue
			}
			for _, a := range p.Acquired {
				if err := t.run(ctx, p.TopicID, p.Index, max(a.First, w.GetFirst()), min(a.Last, w.GetLast())); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

// run sends the records of one range.
func (t *telling) run(ctx context.Context, topic codec.UUID, partition int32, first, last int64) error {
	for offset := first; offset <= last; offset++ {
		t.lookups++
		if t.lookups > wire.MaxLookedUp {
			return errTooMany
		}
		if err := ctx.Err(); err != nil {
			return err
		}
		if err := t.one(ctx, topic, partition, offset); err != nil {
			return err
		}
	}
	return nil
}

// largeRecord is the size from which records are sent one at a time, in bytes. A few compressed bytes can stand for
// such a record on each connection.
const largeRecord = 1 << 20

// one sends a record, if it is kept.
func (t *telling) one(ctx context.Context, topic codec.UUID, partition int32, offset int64) error {
	read := func() *policyv1.Record {
		r, err := t.of.Records.Record(topic, partition, offset)
		if errors.Is(err, policy.ErrNotKept) {
			return nil
		}
		return wire.FromRecord(topic, partition, offset, &r, err)
	}
	r := read()
	if proto.Size(r) > largeRecord {
		select {
		case t.d.large <- struct{}{}:
		case <-ctx.Done():
			return ctx.Err()
		}
		defer func() { <-t.d.large }()
		r = read() // the first copy was not kept during the wait
	}
	if r == nil {
		return nil
	}
	return t.add(ctx, r)
}

// add appends a record and sends full chunks.
func (t *telling) add(ctx context.Context, r *policyv1.Record) error {
	m := &policyv1.Records{Records: []*policyv1.Record{r}} // consecutive messages with one record each equal one message with all records
	n := proto.Size(m)
	if t.sent+n > wire.MaxRecords {
		return errTooMany
	}
	t.sent += n
	var err error
	if t.data, err = (proto.MarshalOptions{}).MarshalAppend(t.data, m); err != nil {
		return fmt.Errorf("encode a record: %w", err)
	}
	size := min(wire.ChunkSize, t.d.limit-envelope)
	if size <= 0 {
		return fmt.Errorf("records in messages of %d bytes: %w", t.d.limit, ErrTooLarge)
	}
	for len(t.data) > size {
		if err := t.chunk(ctx, &policyv1.RecordsChunk{Data: t.data[:size:size]}); err != nil {
			return err
		}
		t.data = t.data[size:]
	}
	return nil
}

// chunk sends one chunk, and waits until it is sent.
func (t *telling) chunk(ctx context.Context, c *policyv1.RecordsChunk) error {
	taken := make(chan struct{})
	t.d.mu.Lock()
	t.q.chunk, t.q.taken, t.q.telling = c, taken, !c.GetLast()
	t.d.mu.Unlock()
	for asks := t.d.asks; ; {
		select {
		case asks <- ask{id: t.id, chunk: true}:
			asks = nil // only once
		case <-taken:
			return nil
		case t.next = <-t.q.answer:
			return errSpoke
		case <-ctx.Done():
			return ctx.Err()
		case <-t.d.ended:
			return ErrDown
		}
	}
}
