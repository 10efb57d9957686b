package outage

import (
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/internal/testkit"
)

// valueBytes is the size of the records' values.
const valueBytes = 400

// maxBacklog is how many records the slowest member may have left before the producer pauses. On a busy machine, a fixed
// rate would take the time that the members need to catch up.
const maxBacklog = 1000

// produce writes records until ctx ends. No two are the same.
func (r *run) produce(ctx context.Context) error {
	random := rand.NewChaCha8([32]byte{43})
	tick := time.NewTicker(r.Every)
	defer tick.Stop()
	for n := 0; ; n++ {
		caughtUp := func(context.Context) bool { return n*10*partitions-r.leastSettled() <= maxBacklog }
		if testkit.Until(ctx, "the members", caughtUp) != nil {
			return nil
		}
		var all []*kgo.Record
		for p := range int32(partitions) {
			for i := range 10 {
				value := make([]byte, valueBytes)
				_, _ = random.Read(value)
				key := fmt.Appendf(nil, "%d-%d-%d", p, n, i)
				all = append(all, &kgo.Record{Topic: r.Name, Partition: p, Key: key, Value: value, Headers: []kgo.RecordHeader{{Key: "trace", Value: key}}})
			}
		}
		if err := r.Source.Client().ProduceSync(context.WithoutCancel(ctx), all...).FirstErr(); err != nil {
			return err
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return nil
		}
	}
}

func (r *run) leastSettled() int {
	least := math.MaxInt
	for _, m := range r.members {
		least = min(least, m.client.Settled())
	}
	return least
}
