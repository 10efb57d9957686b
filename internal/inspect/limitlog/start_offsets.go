package limitlog

import (
	"maps"
	"slices"
	"strings"

	"github.com/ackproxy/ackproxy/internal/util/micros"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// maxUnstored limits the partitions that a report keeps. An event names far fewer.
const maxUnstored = 1024

// Partition names a partition.
type Partition struct {
	Topic string
	Index int32
}

// StartOffsets says where a paused group has had no stored start offset, at any time of the pause.
type StartOffsets struct {
	Queried    bool // an event has a response of the brokers
	Incomplete bool // there may be more
	Unstored   map[Partition]bool

	Latest   *event.Positions // nil unless Queried
	latestAt micros.Time
}

// addFromEvent takes the start offsets of an event, and returns how many bytes it keeps of them.
func (o *StartOffsets) addFromEvent(reported *event.Positions, at micros.Time) (bytes int) {
	if reported == nil {
		return 0
	}

	clone := &event.Positions{Omitted: reported.Omitted, Unknown: reported.Unknown}
	more := StartOffsets{
		Queried:    true,
		Incomplete: reported.Unknown || reported.Omitted > 0,
		Unstored:   map[Partition]bool{},
		Latest:     clone,
		latestAt:   at,
	}

	for _, t := range reported.Unstored {
		topic := strings.Clone(t.Topic)
		clone.Unstored = append(clone.Unstored, event.TopicPartitions{
			Topic:      topic,
			Partitions: slices.Clone(t.Partitions),
		})
		for _, index := range t.Partitions {
			more.Unstored[Partition{Topic: topic, Index: index}] = true
		}
	}

	before := len(o.Unstored)
	o.merge(&more)
	return (len(o.Unstored) - before) * entryBytes
}

func (o *StartOffsets) merge(other *StartOffsets) {
	if !other.Queried {
		return
	}
	if o.Unstored == nil {
		o.Unstored = map[Partition]bool{}
	}

	fits := len(o.Unstored)+len(other.Unstored) <= maxUnstored
	if fits {
		maps.Copy(o.Unstored, other.Unstored)
	}

	o.Queried = true
	o.Incomplete = o.Incomplete || other.Incomplete || !fits
	if other.latestAt >= o.latestAt {
		o.Latest = other.Latest
		o.latestAt = other.latestAt
	}
}

// PauseStarts returns when the pauses of groups have begun, and the other limits that name unstored start offsets, in
// no order.
func (rs *Reports) PauseStarts() (all []micros.Time) {
	first := map[Terms]micros.Time{} // the proxies of a group begin the same pause one after the other
	for key, r := range rs.all {
		risky := (key.Pause && !key.DryRun) || len(r.startOffsets.Unstored) > 0
		if at, known := first[key.Terms]; risky && (!known || key.from < at) {
			first[key.Terms] = key.from
		}
	}
	return slices.Collect(maps.Values(first))
}
