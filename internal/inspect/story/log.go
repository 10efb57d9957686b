package story

import (
	"slices"
	"time"

	"github.com/ackproxy/ackproxy/internal/inspect/coverage"
	"github.com/ackproxy/ackproxy/internal/inspect/limitlog"
)

// Log has general facts about the log.
type Log struct {
	End           time.Time      // time of its last event
	Streams       []Stream       // the streams that were read
	Gaps          []coverage.Gap // in addition to those that control events report
	HighestCounts map[string]int // highest delivery count of any record, by group; may be nil
	// GroupStreams has, for each group, the streams with any of its events about the record's topic. It may be nil.
	GroupStreams map[string]map[string]bool
	// Sink is the start of the name of the sink that was read, such as "kafka:", if the events that it has lost are not
	// among Gaps.
	Sink string
	// Unanswered has acknowledgements of other records that have got no response.
	Unanswered []*Event
	// Limits has the pauses and limits that the proxies have put on deliveries, of all groups.
	Limits []*limitlog.Limit
}

// Stream is the part of one process's log that was read.
type Stream struct {
	ID       string
	From, To time.Time
}

// Proxies returns the sorted names of the proxies whose logs were read.
func (l *Log) Proxies() []string {
	names := []string{}
	for _, s := range l.Streams {
		names = append(names, coverage.ProxyOf(s.ID))
	}
	slices.Sort(names)
	return slices.Compact(names)
}
