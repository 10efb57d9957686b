package stream

import (
	"github.com/ackproxy/ackproxy/policy/audit/internal/fair"
	"github.com/ackproxy/ackproxy/policy/audit/internal/tally"
)

// assumedRecordBytes is the size with which a record is admitted, in bytes. Its lines are not formatted by then.
const assumedRecordBytes = 1024

// sinkInbox is the sequencer's side of a cursor. Only the sequencer uses it, so a line needs no lock.
type sinkInbox struct {
	sink  string
	quota fair.Quota // covers all lines that wait for the sink

	blocked  bool // as of the last flush; see Cursor.isBlocked
	admitted bool // the sink gets the lines that come next
	hasLines bool // it has got some since the last digest
	hasHoles bool // it has lost some since then, or that digest

	// What has happened since the last flush.
	chunks []*lineChunk
	lost   tally.Tally
}

func (in *sinkInbox) admitNextRecordIfWithinQuota(owner fair.Owner) {
	in.admitted = in.quota.Admit(owner, assumedRecordBytes)
}

// hasQuarterFree reports whether a quarter of the sink's capacity is free.
func (in *sinkInbox) hasQuarterFree() bool { return in.quota.Used() < in.quota.Limit/4*3 }

func (in *sinkInbox) addLinesOrCountLost(owner fair.Owner, lines []byte, events *tally.Tally, gap *Gap) {
	concerned := gap != nil && (gap.Sink == "" || gap.Sink == in.sink)
	if !in.admitted {
		in.hasHoles = true
		in.lost.Merge(events)
		if concerned {
			in.lost.Merge(&gap.Tally)
		}
		return
	}

	if n := len(in.chunks); n == 0 || len(in.chunks[n-1].text)+len(lines) > chunkSize {
		in.chunks = append(in.chunks, newChunk())
	}

	c := in.chunks[len(in.chunks)-1]
	c.text = append(c.text, lines...)
	c.size += int64(len(lines))
	c.events += events.Events()
	c.tally.Merge(events)

	if concerned && gap.Recovered != nil { // every sink takes such a line
		c.recoveredGaps = append(c.recoveredGaps, gap.Recovered)
	} else if concerned {
		c.reportedLosses.Merge(&gap.Tally)
	}
	c.addGrant(in.quota.Charge(owner, int64(len(lines))))
}
