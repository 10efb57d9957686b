package explain

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/term"
	"github.com/ackproxy/ackproxy/internal/util/english"
)

// producerClockSkew is how much newer than its own delivery a record may seem.
const producerClockSkew = 5 * time.Second

// warnIfNewerThanLastDelivery warns if a story may be about an earlier record at the same offset.
func (e *explainer) warnIfNewerThanLastDelivery(ctx context.Context, a *explanation) {
	if e.source == nil || len(a.stories) == 0 {
		return
	}

	writtenAt := a.timestamp
	if writtenAt.IsZero() { // only a search has read the record
		writtenAt = e.source.readTimestamp(ctx, a.Partition, a.Offset)
	}

	for _, s := range a.stories {
		deliveredBy := cmp.Or(s.Last.At, s.Events[len(s.Events)-1].At())
		if s.Record.TopicID == e.source.id && writtenAt.After(deliveredBy.Add(producerClockSkew)) {
			e.warnOnce(fmt.Sprintf("%s is newer than its last delivery to group %s: unless a clock is wrong, "+
				"that history belongs to an earlier record (an unclean leader election can reuse offsets)",
				term.Visible(a.Record.String()), english.Quote(s.Record.Group)))
		}
	}
}

// readTimestamp returns the zero time if the record cannot be read. That is normal, because the reader's role has no
// access to records.
func (s *sourceTopic) readTimestamp(ctx context.Context, partition int32, offset int64) time.Time {
	if int(partition) >= len(s.topic.Leaders) {
		return time.Time{}
	}

	ctx, cancel := context.WithTimeout(ctx, firstContactTimeout)
	defer cancel()

	records, err := s.client.Cursor(s.topic, partition, offset, offset+1).Read(ctx)
	if err != nil || len(records) == 0 {
		return time.Time{}
	}
	return records[0].Timestamp
}
