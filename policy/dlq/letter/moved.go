package letter

import (
	"slices"
	"strconv"
	"time"

	"github.com/ackproxy/ackproxy/policy"
)

// A purge moves the dead letters that it keeps, which gives them new offsets and timestamps. What a dead letter took
// from these goes into its last headers. They count only there: further ahead, another tool has copied them from an
// earlier dead letter.

// headerFirstOffset has the offset at which a dead letter without a source record was first written. HeaderTime follows.
const headerFirstOffset = "ackproxy.dlq.first-offset"

// WithTime returns the headers of a dead letter with the time at which its record failed.
func WithTime(headers []policy.RecordHeader, failedAt time.Time) []policy.RecordHeader {
	value := failedAt.UTC().AppendFormat(nil, timeLayout)
	return append(slices.Clip(headers), policy.RecordHeader{Key: HeaderTime, Value: value})
}

// WithFirstOffset returns the headers of a dead letter with its offset in the dead-letter topic, and with its time.
func WithFirstOffset(headers []policy.RecordHeader, offset int64, failedAt time.Time) []policy.RecordHeader {
	value := strconv.AppendInt(nil, offset, 10)
	return WithTime(append(slices.Clip(headers), policy.RecordHeader{Key: headerFirstOffset, Value: value}), failedAt)
}

// FirstOffset returns what WithFirstOffset has added, or else the offset that the dead letter has now.
func FirstOffset(headers []policy.RecordHeader, offset int64) int64 {
	if n := len(headers); n >= 2 && headers[n-2].Key == headerFirstOffset && headers[n-1].Key == HeaderTime {
		return parseNonNegativeInt(string(headers[n-2].Value), 64, offset)
	}
	return offset
}

// readAppendedTime reads what WithTime has added to a dead letter whose other headers of ackproxy are outdated.
func (i *Info) readAppendedTime(headers []policy.RecordHeader) {
	if last := headers[len(headers)-1]; last.Key == HeaderTime {
		i.parseAckproxyHeader(last.Key, last.Value)
	}
}
