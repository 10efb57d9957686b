package demo

import (
	"hash/fnv"
	"math/rand/v2"

	"github.com/twmb/franz-go/pkg/kgo"
)

// lastRelease is the highest delivery count at which a record is released. It is below the delivery limit of 5, so that
// every record is accepted or rejected in the end.
const lastRelease = 2

// pattern decides what members do. It depends only on the seed.
type pattern struct{ seed uint64 }

// decide returns the acknowledgement for a record. For the first two deliveries, 72 of 100 records are accepted, 18
// released and 10 rejected. Later deliveries are never released.
func (p pattern) decide(topic string, partition int32, offset int64, deliveries int32) kgo.AckStatus {
	switch n := p.draw(topic, partition, offset, deliveries); {
	case n < 10:
		return kgo.AckReject
	case n < 28 && deliveries <= lastRelease:
		return kgo.AckRelease
	}
	return kgo.AckAccept
}

// late reports whether the latecomer also accepts a record: one in 50, at its first delivery.
func (p pattern) late(topic string, partition int32, offset int64, deliveries int32) bool {
	return deliveries == 1 && p.draw(topic, partition, offset, 0) < 2
}

// fails reports whether the faulty member releases a record that the others may not: two in three, at their first
// delivery.
func (p pattern) fails(topic string, partition int32, offset int64, deliveries int32) bool {
	return deliveries == 1 && p.draw(topic, partition, offset, 0) >= 33
}

// draw returns a number below 100.
func (p pattern) draw(topic string, partition int32, offset int64, deliveries int32) int {
	h := fnv.New64a()
	h.Write([]byte(topic))
	return rand.New(rand.NewPCG(p.seed^h.Sum64(), uint64(partition)<<48^uint64(offset)<<8^uint64(deliveries))).IntN(100)
}

// rng returns the random source for the other decisions of a member: when it flushes.
func (p pattern) rng(member int) *rand.Rand {
	return rand.New(rand.NewPCG(p.seed, uint64(member)))
}
