package sdk

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"google.golang.org/protobuf/proto"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/plugins/internal/wire"
	"github.com/ackproxy/ackproxy/plugins/pluginpb/ackproxy/policy/v1"
	"github.com/ackproxy/ackproxy/policy"
)

// recordFetcher asks the host for the records of one decision.
type recordFetcher struct {
	stream    *decisionStream
	ctx       context.Context // context of the decision
	id        uint64
	requestMu sync.Mutex // one record at a time, because the host serves one request after the other
	chunks    chan *policyv1.RecordsChunk
}

// newRecordFetcher returns access to the records of one decision, or nil if the policy does not use records.
func (d *decisionStream) newRecordFetcher(ctx context.Context, id uint64) policy.Records {
	if !d.policy.Traits().Records {
		return nil
	}

	w := &recordFetcher{
		stream: d,
		ctx:    ctx,
		id:     id,
		chunks: make(chan *policyv1.RecordsChunk, wire.MaxRecordBytes/wire.ChunkSize+1),
	}

	d.mu.Lock()
	d.fetchers[id] = w
	d.mu.Unlock()
	return w
}

// deliverChunk receives a chunk from the host. It must not block: the channel has room for everything that the host may
// send at once.
func (f *recordFetcher) deliverChunk(c *policyv1.RecordsChunk) {
	if f == nil {
		return
	}
	select {
	case f.chunks <- c:
	default:
	}
}

// Record asks for one record. It waits at most until the end of the decision.
func (f *recordFetcher) Record(topic codec.UUID, partition int32, offset int64) (policy.Record, error) {
	f.requestMu.Lock()
	defer f.requestMu.Unlock()

	if err := f.ctx.Err(); err != nil { // a late response to the previous request could be mistaken for the next one
		return policy.Record{}, err
	}

	f.stream.sendResponse(&policyv1.DecideResponse{
		Id: f.id,
		Result: &policyv1.DecideResponse_Records{Records: &policyv1.RecordsWanted{
			Ranges: []*policyv1.OffsetRange{{TopicId: topic[:], Partition: partition, First: offset, Last: offset}},
		}},
	})

	data, err := f.awaitAllChunks()
	if err != nil {
		return policy.Record{}, err
	}

	var all policyv1.Records
	if err := proto.Unmarshal(data, &all); err != nil {
		return policy.Record{}, fmt.Errorf("decode a record: %w", err)
	}

	for _, m := range all.GetRecords() {
		switch {
		case m.GetOffset() != offset:
		case m.GetError() != "":
			return policy.Record{}, errors.New(m.GetError())
		default:
			return wire.RecordFromProto(m), nil
		}
	}
	return policy.Record{}, policy.ErrNotKept
}

// awaitAllChunks joins the chunks of a response.
func (f *recordFetcher) awaitAllChunks() (data []byte, err error) {
	for {
		select {
		case c := <-f.chunks:
			data = append(data, c.GetData()...)
			switch {
			case c.GetError() != "":
				return nil, errors.New(c.GetError())
			case c.GetLast():
				return data, nil
			}
		case <-f.ctx.Done():
			return nil, f.ctx.Err()
		}
	}
}
