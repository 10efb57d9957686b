package meter

import (
	"math/rand/v2"
	"testing"
)

func TestOffsetSetCountsEachOffsetOnce(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for range 200 {
		var set offsetSet
		seen := map[int64]bool{}
		for range 20 {
			first := random.Int64N(100)
			last := first + random.Int64N(10)
			before := len(seen)

			removing := random.IntN(3) == 0
			for offset := first; offset <= last; offset++ {
				seen[offset] = true
				if removing {
					delete(seen, offset)
				}
			}

			var got int64
			if removing {
				got = -set.removeRange(first, last)
			} else {
				got = set.addRange(first, last)
			}
			if got != int64(len(seen)-before) || set.countInRange(0, 200) != int64(len(seen)) {
				t.Fatalf("%d to %d adds %d, want %d: %v", first, last, got, len(seen)-before, set)
			}
		}
	}
}

func TestCountedDeliveriesAreBounded(t *testing.T) {
	all := newCountedDeliveries()
	const n = 2 * maxWeight / deliveryWeight
	for i := range int64(n) {
		all.updateEntry(deliveryKey{acquired: i}, func(c *countedOffsets) {
			c.getOrCreateSets().ended.addRange(0, 9)
		})
	}
	if all.weight > maxWeight || all.hasEntry(deliveryKey{acquired: 0}) || !all.hasEntry(deliveryKey{acquired: n - 1}) {
		t.Errorf("%d entries weigh %d, want at most %d, with the oldest evicted and the newest present",
			all.entries.Len(), all.weight, maxWeight)
	}
}
