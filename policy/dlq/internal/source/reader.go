package source

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/internal/kafka/batch"
	"github.com/ackproxy/ackproxy/internal/util/contexts"
	"github.com/ackproxy/ackproxy/internal/util/ranges"
	"github.com/ackproxy/ackproxy/policy"
)

var (
	errGone    = errors.New("there is no record at the offset")
	errNoTopic = errors.New("the topic is not known")
)

// A record on its last delivery gets no other chance, so a Reader waits about a second for a new leader.
const (
	maxLeaderRetries = 7
	leaderRetryStep  = 50 * time.Millisecond
)

// maxLeaderSilence is how long a fetch must have waited in vain for the next fetch to look up the leader again. A dead
// host refuses nothing, so no error says that the partition has a new leader.
const maxLeaderSilence = 3 * time.Second

// Reader reads records of one partition from its topic. It keeps the result of the last fetch, because rejected offsets
// are often close together.
type Reader struct {
	source                 *Source
	partition              int32
	topic                  *topicMetadata
	nameLookedUp           bool
	name                   string  // empty: the source has not reported it
	err                    error   // applies to the whole partition
	fetched                *[]byte // the memory behind batches; a pointer keeps Reader comparable
	batches                *batch.Set
	firstOffset, endOffset int64 // offsets that batches covers; endOffset is exclusive
	reservedBytes          int64 // memory taken from the source's Room for batches

	expected      *ranges.Set   // nil: the caller has not named its offsets
	maxBytes      int64         // size limit of the last fetch
	fetchDuration time.Duration // how long the last fetch took
	wasThrottled  bool
	leaderRetries int // for all offsets together
}

// Reader returns a Reader for a partition, or nil if there is no source. The caller must close it.
func (s *Source) Reader(topic codec.UUID, partition int32) *Reader {
	if s == nil {
		return nil
	}
	return &Reader{source: s, partition: partition, topic: s.getOrAddTopic(topic)}
}

// Name returns the name of the topic, or "" if the source does not report it. It uses at most half of the time until
// ctx ends, because some dead letters do not need the name. It queries the source only once.
func (reader *Reader) Name(ctx context.Context) string {
	if reader == nil {
		return ""
	}

	if !reader.nameLookedUp {
		if end, ok := ctx.Deadline(); ok {
			limited, cancel := context.WithTimeout(ctx, time.Until(end)/2)
			defer cancel()
			ctx = limited
		}
		reader.nameLookedUp = true
		reader.name, _, _ = reader.source.lookupNameAndLeaders(ctx, reader.topic, reader.partition)
	}
	return reader.name
}

// Record returns the record at an offset. It is valid until Close.
func (reader *Reader) Record(ctx context.Context, offset int64) (*policy.Record, error) {
	if reader.err != nil {
		return nil, reader.err
	}
	if offset < reader.firstOffset || offset >= reader.endOffset {
		if err := reader.fetchWithRetries(ctx, offset); err != nil {
			return nil, err
		}
	}

	r, err := reader.batches.Record(offset, reader.reserveForDecompressed)
	if errors.Is(err, policy.ErrNotKept) || errors.Is(err, batch.ErrNoRecord) {
		return nil, reader.missingRecordError(offset)
	}
	if err != nil {
		return nil, err
	}
	return &r, nil
}

// missingRecordError returns why the last fetch has no record at an offset.
func (reader *Reader) missingRecordError(offset int64) error {
	switch {
	case batch.IsMarker(*reader.fetched, offset):
		return batch.ErrMarker
	case offset < batch.ReadableEndOffset(*reader.fetched):
		return fmt.Errorf("%w: %w", errGone, batch.ErrNoRecord)
	}
	return errGone
}

// reserveForDecompressed takes memory for a decompressed batch. It returns false if the batch is so large that it is
// better to decompress it again each time.
func (reader *Reader) reserveForDecompressed(bytes int) (wasReserved bool) {
	if int64(bytes) > reader.source.Room.Size/4 {
		return false
	}
	reader.addReservation(int64(bytes))
	return true
}

func (reader *Reader) addReservation(bytes int64) {
	reader.source.Room.Add(bytes)
	reader.reservedBytes += bytes
}

// Close drops the result of the last fetch, and returns its memory.
func (reader *Reader) Close() {
	if reader != nil && reader.reservedBytes > 0 {
		reader.source.Room.Give(reader.reservedBytes)
		reader.fetched = nil
		reader.batches = nil
		reader.firstOffset = 0
		reader.endOffset = 0
		reader.reservedBytes = 0
	}
}

// fetchWithRetries fetches records from an offset on, after it got memory for the response. It keeps that memory until
// Close, even while its request waits for memory for a dead letter. That cannot block for ever. Dead letters that are
// being produced return their memory without needing more, and a request that holds others back gives up after its
// budget.
func (reader *Reader) fetchWithRetries(ctx context.Context, offset int64) (err error) {
	reader.maxBytes = reader.nextFetchBytes(offset)
	reader.Close()
	startedAt := time.Now()
	defer func() { reader.fetchDuration = time.Since(startedAt) }()

	if reader.reservedBytes, err = reader.source.Room.Take(ctx,
		max(initialFetchBytes, reader.maxBytes, reader.topic.lastResponseBytes.Load())); err != nil {
		return err
	}

	throttled := false
	reconnected := false

	// if the first attempt fails because the leader has moved, the second one looks it up again
	for failures := 0; failures < 2; {
		var fetched []byte
		fetched, err = reader.source.fetchBatches(ctx, reader.topic, reader.partition, offset, reader.maxBytes)
		if err == nil {
			reader.addReservation(max(0, int64(len(fetched))-reader.reservedBytes))
			reader.fetched, reader.batches, reader.firstOffset, reader.endOffset = &fetched, batch.Open(fetched),
				offset, offset+1
			// otherwise there is no record, because of compaction or a transaction marker
			if last, ok := reader.batches.Last(); ok {
				reader.endOffset = max(reader.endOffset, last+1)
			}
			return nil
		}

		if ctx.Err() != nil {
			if !throttled && time.Since(startedAt) >= maxLeaderSilence {
				reader.topic.invalidateLeader(reader.partition)
			}
			break
		}
		if errors.Is(err, ErrThrottled) { // the client waits as long as the broker has asked
			throttled = true
			reader.wasThrottled = true
			reader.maxBytes = reader.nextFetchBytes(offset)
			continue
		}

		if isConnectionLost(err) && !reconnected { // looking up the leader would take further new connections
			reconnected = true
			continue
		}

		reader.topic.invalidateLeader(reader.partition)
		if isLeaderChange(err) && reader.leaderRetries < maxLeaderRetries {
			// the next fetch checks the context
			_ = contexts.Sleep(ctx, time.Duration(reader.leaderRetries)*leaderRetryStep)
			reader.leaderRetries++
			continue
		}
		failures++
	}

	if throttled && ctx.Err() != nil {
		err = ErrThrottled
		reader.err = err
	}

	reader.Close()
	if isPermanentPartitionError(err) {
		reader.err = err
	}
	return err
}
