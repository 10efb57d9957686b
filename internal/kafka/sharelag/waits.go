package sharelag

import (
	"context"
	"math"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// AddWaits sets Waited in the partitions that have a lag, by the timestamps of their records. With only Describe, a client cannot
// read a timestamp. So it searches for the age, to within 1 %. If the brokers fail, Waited is as much as was found out.
func (s *Survey) AddWaits(ctx context.Context, client *kgo.Client) {
	ctx, cancel := withTimeout(ctx, client, Timeout)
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
		turn := map[place]*Partition{}
		var later []*Partition
		for _, p := range all {
			if at := (place{p.Topic, p.Partition}); turn[at] == nil {
				turn[at] = p
			} else {
				later = append(later, p)
			}
		}
		s.searchWaits(ctx, client, turn)
		all = later
	}
}

func (s *Survey) searchWaits(ctx context.Context, client *kgo.Client, all map[place]*Partition) {
	const shortest, longest, steps = 100 * time.Millisecond, 10 * 365 * 24 * time.Hour, 12
	var partitions []Partition
	atMost := map[place]time.Duration{}
	for at, p := range all {
		partitions = append(partitions, *p)
		atMost[at] = longest
	}
	middle := func(at place) time.Duration {
		return time.Duration(math.Sqrt(float64(max(all[at].Waited, shortest)) * float64(atMost[at])))
	}
	for range steps {
		younger := listOffsetsAt(ctx, client, partitions, func(at place) int64 { return s.At.Add(-middle(at)).UnixMilli() }, readUncommitted)
		for at, first := range younger {
			p := all[at]
			if first < 0 || first > max(p.Passed(), p.Log.Start) {
				p.Waited = middle(at)
			} else {
				atMost[at] = middle(at)
			}
		}
	}
}
