package kafkaread

import (
	"errors"
	"runtime/debug"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/internal/kafka/batch"
	"github.com/ackproxy/ackproxy/internal/kafka/decompress"
)

// unpackBytes is how much of a response is decompressed at a time, apart from the last batch. A larger batch is read in
// parts.
const unpackBytes = 8 << 20

var (
	wholeBatches  = decompress.New(unpackBytes)
	errBudgetUsed = errors.New("enough is decompressed for now")
)

// maxDecompressedBytes returns the limit for what must be in memory at once, in bytes. The caller often makes a copy.
func maxDecompressedBytes() int {
	return int(min(max(debug.SetMemoryLimit(-1)/3, unpackBytes), batch.MaxDecompressed))
}

// budgetedDecompressor decompresses the first batches of one response.
type budgetedDecompressor struct{ packed, unpacked int }

// Decompress implements kgo.Decompressor.
func (d *budgetedDecompressor) Decompress(src []byte, codec kgo.CompressionCodecType) ([]byte, error) {
	if d.unpacked >= unpackBytes {
		return nil, errBudgetUsed
	}
	records, err := wholeBatches.Records(src, int16(codec))
	if errors.Is(err, decompress.ErrTooLarge) {
		return nil, kgo.ErrMaxDecompress
	}
	d.packed += len(src)
	d.unpacked += len(records)
	return records, err
}

// largeBatch is a batch that a cursor reads in parts.
type largeBatch struct {
	*batch.Parts
	resp *kmsg.FetchResponseTopicPartition
}

// decompressNextRecords returns the first records of a response from c.Next on, and the offset after them.
func (c *Cursor) decompressNextRecords(resp *kmsg.FetchResponseTopicPartition) (read kgo.FetchPartition, next int64) {
	options := kgo.ProcessFetchPartitionOpts{Offset: c.Next, Topic: c.topic.Name, Partition: c.partition}
	if c.Committed {
		options.IsolationLevel = kgo.ReadCommitted()
	}

	var u budgetedDecompressor
	if c.large == nil {
		read, next = kgo.ProcessFetchPartition(options, resp, &u, nil)
		if u.unpacked >= unpackBytes {
			c.client.lowerFetchBytes(int32(u.packed))
		}

		tooLarge, ok := errors.AsType[*kgo.ErrDecompressTooLarge](read.Err)
		if !ok || next > c.Next {
			return read, next
		}

		c.client.lowerFetchBytes(1)
		parts, err := batch.NewParts(resp.RecordBatches, tooLarge.Offset, maxDecompressedBytes())
		if err != nil {
			return kgo.FetchPartition{Err: err}, c.Next
		}
		c.large = &largeBatch{Parts: parts, resp: resp}
	}

	part := *resp
	part.RecordBatches, read.Err = c.large.From(c.Next)
	if read.Err != nil {
		c.large = nil
		return read, c.Next
	}
	return kgo.ProcessFetchPartition(options, &part, &u, nil)
}

func (c *Client) lowerFetchBytes(n int32) {
	for before := c.fetchBytes.Load(); n < before; before = c.fetchBytes.Load() {
		c.fetchBytes.CompareAndSwap(before, n)
	}
}

// FetchLimits returns the options for a consumer of what cursors have read before. A consumer decompresses whole
// responses, so it gets less than the usual bytes and concurrent fetches if those would take too much memory.
func (c *Client) FetchLimits(bytes int32, fetches int) []kgo.Opt {
	bytes = min(bytes, c.fetchBytes.Load())
	if bytes == 1 {
		fetches = 1
	}
	return []kgo.Opt{kgo.FetchMaxBytes(bytes), kgo.MaxConcurrentFetches(fetches)}
}
