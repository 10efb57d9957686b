package source

import (
	"time"

	"github.com/ackproxy/ackproxy/internal/kafka/batch"
	"github.com/ackproxy/ackproxy/internal/util/ranges"
)

// This file chooses the size of a fetch. Each fetch costs a round trip, and each byte counts against a quota.

const (
	oneBatchBytes = 1 // a broker always sends the first batch completely
	// negligibleBytes are never worth another round trip, even under a quota.
	negligibleBytes = 16 << 10
	// maxGapBytes is the distance between two expected records up to which one fetch reads both.
	maxGapBytes = initialFetchBytes / 2
)

// Expect adds the offsets from first to last to the offsets that the caller will read. Fetches then bring little else.
// Record still returns any offset.
func (reader *Reader) Expect(first, last int64) {
	isValidRange := 0 <= first && first <= last && last <= ranges.Max
	if reader == nil || !isValidRange {
		return
	}
	if reader.expected == nil {
		reader.expected = new(ranges.Set)
	}
	reader.expected.Set(first, last, true)
}

// nextFetchBytes estimates the size of the record at an offset, and of the expected records that follow it closely.
func (reader *Reader) nextFetchBytes(offset int64) int64 {
	limit := reader.fetchLimitBytes(offset)
	if reader.expected == nil {
		return limit
	}

	sizes := reader.topic.sizes.Load()
	if sizes == nil { // the records may be tiny, and their batches huge
		sizes = &batch.Sizes{BytesPerOffset: 1, LargestBatchBytes: limit}
	}
	following := reader.countOffsetsToReadAhead(offset, sizes.BytesPerOffset, limit)
	if following == 0 {
		return oneBatchBytes
	}

	// Records vary in size, and the first and the last batch also have other records.
	recordBytes := (1 + following) * sizes.BytesPerOffset
	marginBytes := recordBytes/8 + 2*(sizes.LargestBatchBytes-sizes.BytesPerOffset)
	return min(recordBytes+max(marginBytes, negligibleBytes), limit)
}

// countOffsetsToReadAhead returns the distance from an offset to the last expected offset that its fetch should cover.
func (reader *Reader) countOffsetsToReadAhead(offset, bytesPerOffset, limitBytes int64) int64 {
	maxGap := maxGapBytes / bytesPerOffset
	if reader.wasThrottled {
		maxGap = negligibleBytes / bytesPerOffset
	}

	last := offset
	reach := min(limitBytes/bytesPerOffset, ranges.Max-offset)
	for run := range reader.expected.Within(offset, offset+reach) {
		if run.Value && run.First-last-1 <= maxGap {
			last = run.Last
		}
	}
	return last - offset
}

// fetchLimitBytes lets fetches grow while rejected offsets follow each other. On a slow link or under a quota, a large
// response could outlast the decision, and then would bring no record at all.
func (reader *Reader) fetchLimitBytes(offset int64) int64 {
	const growth, maxFetchTime = 4, time.Second
	followsLastFetch := offset >= reader.endOffset && offset-reader.endOffset < reader.endOffset-reader.firstOffset
	if !followsLastFetch || reader.wasThrottled {
		return initialFetchBytes
	}

	lastBytes := max(reader.maxBytes, int64(len(*reader.fetched)))
	fitsTime := lastBytes * maxFetchTime.Milliseconds() / max(reader.fetchDuration.Milliseconds(), 1)
	return max(initialFetchBytes, min(growth*lastBytes, fitsTime, reader.source.Room.Size/3, int64(batch.Limit())/2))
}
