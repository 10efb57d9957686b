package sharelag

import (
	"context"
	"math"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// AddWaits sets Waited in the partitions that have a lag, by the timestamps of their records. With only Describe, a
// client cannot read a timestamp. So it searches for the age, to within 1 %. If the brokers fail, Waited is as much as
// was found out.
func (s *Snapshot) AddWaits(ctx context.Context, client *kgo.Client) {
	ctx, cancel := withQueryTimeout(ctx, client, Timeout)
	defer cancel()

	var all []*Partition
	for _, g := range s.Groups {
		for i := range g.Partitions {
			if p := &g.Partitions[i]; p.HasLag() && *p.Lag > 0 {
				all = append(all, p)
			}
		}
	}

	for len(all) > 0 && ctx.Err() == nil {
		// A request can name a partition only once, so groups that share one take turns.
		turn := map[topicPartition]*Partition{}
		var later []*Partition
		for _, p := range all {
			if key := (topicPartition{topic: p.Topic, partition: p.Partition}); turn[key] == nil {
				turn[key] = p
			} else {
				later = append(later, p)
			}
		}

		s.bisectOldestRecordAges(ctx, client, turn)
		all = later
	}
}

func (s *Snapshot) bisectOldestRecordAges(ctx context.Context, client *kgo.Client, all map[topicPartition]*Partition) {
	const shortest, longest, steps = 100 * time.Millisecond, 10 * 365 * 24 * time.Hour, 12
	var partitions []Partition
	atMost := map[topicPartition]time.Duration{}
	for key, p := range all {
		partitions = append(partitions, *p)
		atMost[key] = longest
	}

	middle := func(key topicPartition) time.Duration {
		return time.Duration(math.Sqrt(float64(max(all[key].Waited, shortest)) * float64(atMost[key])))
	}
	for range steps {
		younger := listOffsetsPerTimestamp(ctx, client, partitions, func(key topicPartition) int64 {
			return s.At.Add(-middle(key)).UnixMilli()
		}, readUncommitted)
		for key, first := range younger {
			p := all[key]
			if first < 0 || first > max(p.Passed(), p.Log.Start) {
				p.Waited = middle(key)
			} else {
				atMost[key] = middle(key)
			}
		}
	}
}
