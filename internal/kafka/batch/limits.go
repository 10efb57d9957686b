package batch

import (
	"fmt"
	"sync/atomic"

	"github.com/ackproxy/ackproxy/internal/kafka/decompress"
)

const (
	// MaxSize is the most memory for one batch, in bytes: as it is fetched, for the window of its codec, or for a
	// record.
	MaxSize = 128 << 20
	// MaxDecompressed is how much of a batch is read, in bytes. It limits the time that a malicious one takes.
	MaxDecompressed = 1 << 30
)

// limits are in bytes.
type limits struct {
	batch, record int
	whole         *decompress.Bounded // for batches that are decompressed at once
}

var (
	currentLimits atomic.Pointer[limits]
	// decompressing limits how many batches of the process are decompressed as a whole at the same time.
	decompressing = make(chan struct{}, 2)
)

func init() { SetLimit(MaxSize) }

// SetLimit lowers the maximum size from MaxSize, for a process with little memory.
func SetLimit(bytes int64) { SetLimits(bytes, bytes) }

// SetLimits is SetLimit with a lower limit for a record of a compressed batch. Each reader copies its record.
func SetLimits(batch, record int64) {
	batch = min(batch, MaxSize)
	currentLimits.Store(&limits{
		batch:  int(batch),
		record: int(min(record, batch)),
		whole:  decompress.New(max(int(batch/16), 2<<20)),
	})
}

// Limit returns the maximum size that applies now.
func Limit() int { return currentLimits.Load().batch }

// TooLarge returns the error for a batch above the limit. It wraps decompress.ErrTooLarge.
func TooLarge() error { return tooLargeError{problem: batchTooLarge, limit: Limit()} }

const (
	// RecordTooLarge is in the text of the error for a single record. Only the text reaches a plugin.
	RecordTooLarge = "the record is too large: it decompresses to more bytes than allowed"
	batchTooLarge  = "the batch has more bytes than allowed"
)

type tooLargeError struct {
	problem string
	limit   int
}

// Error implements error.
func (e tooLargeError) Error() string {
	text := fmt.Sprintf("%s, %d MiB", e.problem, e.limit>>20)
	switch {
	case e.limit >= MaxSize:
		return text
	case e.problem == RecordTooLarge:
		return text + " under this memory limit (raise the limit, and for dead letters max_record)"
	}
	return text + " under this memory limit (raise the limit, or lower the producer's batch size)"
}

// Unwrap returns the general error.
func (tooLargeError) Unwrap() error { return decompress.ErrTooLarge }
