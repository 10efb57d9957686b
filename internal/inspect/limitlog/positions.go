package limitlog

import (
	"maps"
	"slices"
	"strings"

	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// maxUnstored limits the partitions that a report keeps. An event names far fewer.
const maxUnstored = 1024

// Partition names a partition.
type Partition struct {
	Topic string
	Index int32
}

// Positions says where a paused group has had no stored start offset, at any time of the pause.
type Positions struct {
	Asked      bool // an event has a response of the brokers
	Incomplete bool // there may be more
	Unstored   map[Partition]bool

	Latest   *event.Positions // nil unless Queried
	latestAt int64
}

// add takes the start offsets of an event, and returns how many bytes it keeps of them.
func (p *Positions) add(line *event.Positions, at int64) (bytes int) {
	if line == nil {
		return 0
	}
	own := &event.Positions{Omitted: line.Omitted, Unknown: line.Unknown}
	more := Positions{Asked: true, Incomplete: line.Unknown || line.Omitted > 0, Unstored: map[Partition]bool{}, Latest: own, latestAt: at}
	for _, t := range line.Unstored {
		topic := strings.Clone(t.Topic)
		own.Unstored = append(own.Unstored, event.TopicPartitions{Topic: topic, Partitions: slices.Clone(t.Partitions)})
		for _, index := range t.Partitions {
			more.Unstored[Partition{topic, index}] = true
		}
	}
	before := len(p.Unstored)
	p.join(&more)
	return (len(p.Unstored) - before) * entryBytes
}

func (p *Positions) join(other *Positions) {
	if !other.Asked {
		return
	}
	if p.Unstored == nil {
		p.Unstored = map[Partition]bool{}
	}
	fits := len(p.Unstored)+len(other.Unstored) <= maxUnstored
	if fits {
		maps.Copy(p.Unstored, other.Unstored)
	}
	p.Asked = true
	p.Incomplete = p.Incomplete || other.Incomplete || !fits
	if other.latestAt >= p.latestAt {
		p.Latest = other.Latest
		p.latestAt = other.latestAt
	}
}

// PauseStarts returns when the pauses of groups have begun, and the other limits that name unstored start offsets, in no order.
func (rs *Reports) PauseStarts() (all []int64) {
	first := map[Terms]int64{} // the proxies of a group begin the same pause one after the other
	for key, r := range rs.all {
		risky := key.Pause && !key.DryRun || len(r.positions.Unstored) > 0
		if at, known := first[key.Terms]; risky && (!known || key.from < at) {
			first[key.Terms] = key.from
		}
	}
	return slices.Collect(maps.Values(first))
}
