package sharelag

import (
	"context"
	"errors"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/internal/kafka/batch"
)

// LastOffset says what the last offset of a partition holds.
type LastOffset uint8

// The values of LastOffset.
const (
	LastUnchecked LastOffset = iota // it was not fetched, or the fetch has failed
	LastDenied                      // the user lacks Read on the topic
	LastRecord
	LastMarker
)

// MarkerCheck finds out whether partitions with a lag of 1 end with a transaction marker. The brokers count a marker as
// lag until a member acknowledges it, and only a fetch tells it from a record.
//
// The zero value is ready. Only one goroutine may use it at a time.
type MarkerCheck struct {
	checked      map[partitionID]checkedEnd
	deniedTopics map[[16]byte]bool // brokers log each refusal, so these topics are not fetched again
}

// partitionID has the id of the topic, because a name can pass to a new topic.
type partitionID struct {
	topicID   [16]byte
	partition int32
}

type checkedEnd struct {
	end  int64
	last LastOffset
}

// Check sets Log.Last in the partitions of a new snapshot. It fetches an offset only once, and keeps no record.
func (c *MarkerCheck) Check(ctx context.Context, client *kgo.Client, s *Snapshot) {
	if c.checked == nil {
		c.checked = map[partitionID]checkedEnd{}
		c.deniedTopics = map[[16]byte]bool{}
	}

	candidates := s.partitionsWithLoneOffset()
	byLeader := map[int32]map[partitionID]*Partition{}
	for id, p := range candidates {
		leader, known := s.Replication[p.Topic].leaders[p.Partition]
		if !known || leader < 0 || c.lookUp(id, p.Log.End) != LastUnchecked {
			continue
		}
		if byLeader[leader] == nil {
			byLeader[leader] = map[partitionID]*Partition{}
		}
		byLeader[leader][id] = p
	}

	ctx, cancel := withQueryTimeout(ctx, client, Timeout)
	defer cancel()
	for leader, partitions := range byLeader {
		c.fetchLastOffsets(ctx, client.Broker(int(leader)), partitions)
	}

	for _, g := range s.Groups { // each group may have its own Log of a partition
		for i := range g.Partitions {
			if p := &g.Partitions[i]; p.HasLag() && *p.Lag == 1 {
				p.Log.Last = c.lookUp(s.idOf(p), p.Log.End)
			}
		}
	}
}

func (s *Snapshot) idOf(p *Partition) partitionID {
	return partitionID{topicID: s.Replication[p.Topic].topicID, partition: p.Partition}
}

// partitionsWithLoneOffset returns the partitions with a lag of 1. It leaves out a new offset that a member is about to
// get, because a busy queue has another one in each snapshot.
func (s *Snapshot) partitionsWithLoneOffset() map[partitionID]*Partition {
	all := map[partitionID]*Partition{}
	for _, g := range s.Groups {
		for i := range g.Partitions {
			p := &g.Partitions[i]
			if !p.HasLag() || *p.Lag != 1 {
				continue
			}

			isNew := p.Log.Arrived != nil && p.Log.Arrived[0] > 0
			isAssigned := func(m Member) bool { return slices.Contains(m.Assigned[p.Topic], p.Partition) }
			if !isNew || !slices.ContainsFunc(g.Members, isAssigned) {
				all[s.idOf(p)] = p
			}
		}
	}
	return all
}

func (c *MarkerCheck) lookUp(id partitionID, end int64) LastOffset {
	if known := c.checked[id]; known.end == end {
		return known.last
	}
	if c.deniedTopics[id.topicID] {
		return LastDenied
	}
	return LastUnchecked
}

// fetchLastOffsets records what a leader says about its partitions. After a failure, the next check asks again.
func (c *MarkerCheck) fetchLastOffsets(ctx context.Context, leader *kgo.Broker, all map[partitionID]*Partition) {
	response, err := newFetchOfLastOffsets(all).RequestWith(ctx, leader)
	if err != nil {
		return
	}

	for _, topic := range response.Topics {
		for _, got := range topic.Partitions {
			id := partitionID{topicID: topic.TopicID, partition: got.Partition}
			err := kerr.ErrorForCode(got.ErrorCode)
			switch p := all[id]; {
			case p == nil:
			case errors.Is(err, kerr.TopicAuthorizationFailed):
				c.deniedTopics[id.topicID] = true
			case err != nil, got.HighWatermark < p.Log.End: // a new leader may not serve the offset yet
			case slices.Contains(batch.AppendMarkers(nil, got.RecordBatches), p.Log.End-1):
				c.checked[id] = checkedEnd{end: p.Log.End, last: LastMarker}
			default:
				c.checked[id] = checkedEnd{end: p.Log.End, last: LastRecord}
			}
		}
	}
}

func newFetchOfLastOffsets(all map[partitionID]*Partition) *kmsg.FetchRequest {
	// A marker has less than 100 bytes. Brokers leave out or cut all larger batches but the first of a response.
	const partitionMaxBytes = 512

	request := kmsg.NewPtrFetchRequest()
	topicIndexes := map[[16]byte]int{}
	for id, p := range all {
		if _, known := topicIndexes[id.topicID]; !known {
			topicIndexes[id.topicID] = len(request.Topics)
			request.Topics = append(request.Topics, kmsg.FetchRequestTopic{Topic: p.Topic, TopicID: id.topicID})
		}

		partition := kmsg.NewFetchRequestTopicPartition()
		partition.Partition = id.partition
		partition.FetchOffset = p.Log.End - 1
		partition.PartitionMaxBytes = partitionMaxBytes
		topic := &request.Topics[topicIndexes[id.topicID]]
		topic.Partitions = append(topic.Partitions, partition)
	}
	return request
}
