package sharelag

import (
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/internal/testkit"
)

func TestReusedOffsetsAfterAnElection(t *testing.T) {
	t.Parallel()
	began := time.Now().Add(-time.Hour)
	minute := func(n int) time.Time { return began.Add(time.Duration(n) * time.Minute) }
	deliveries := []time.Time{minute(0), minute(10)}

	// The election is between the two offsets.
	for name, c := range map[string]struct {
		timestamps []time.Time
		isReused   bool
	}{
		"a clean election":                  {[]time.Time{minute(0), minute(10)}, false},
		"a producer whose clock is ahead":   {[]time.Time{minute(2), minute(12)}, false},
		"a producer whose clock is behind":  {[]time.Time{minute(-2), minute(8)}, false},
		"another record has got the offset": {[]time.Time{minute(0), minute(12)}, true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			cluster := testkit.Broker(t, kfake.SeedTopics(1, "orders"))
			client, err := kgo.NewClient(kgo.SeedBrokers(cluster.ListenAddrs()...))
			if err != nil {
				t.Fatal(err)
			}
			defer client.Close()

			for offset, at := range c.timestamps {
				if offset == 1 {
					if err := cluster.MoveTopicPartition("orders", 0, 0); err != nil {
						t.Fatal(err)
					}
				}
				if err := client.ProduceSync(t.Context(), &kgo.Record{Topic: "orders", Timestamp: at}).FirstErr(); err != nil {
					t.Fatal(err)
				}
			}

			log := &Log{End: 2}
			s := Snapshot{
				At:          time.Now(),
				Groups:      map[string]*Group{"billing": {Partitions: []Partition{{Topic: "orders", Log: log}}}},
				Replication: map[string]Replication{"orders": {epochs: map[int32]int32{0: 1}}},
			}
			s.AddReusedOffsets(t.Context(), client, func(_ *Partition, offset int64) (time.Time, bool) {
				return deliveries[offset], false
			})

			if isReused := log.ReusedFrom != nil; isReused != c.isReused || (isReused && *log.ReusedFrom != 1) {
				t.Errorf("got ReusedFrom %v, want offset 1 reused: %t", log.ReusedFrom, c.isReused)
			}
		})
	}
}
