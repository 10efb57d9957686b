package demo

import (
	"hash/fnv"
	"math/rand/v2"

	"github.com/twmb/franz-go/pkg/kgo"
)

// These are the highest delivery counts at which a record is released. They are below the delivery limit of 5, so that
// every record is accepted or rejected in the end.
const (
	lastRelease = 2
	lastFailure = 3
)

// ackPattern decides what members do. It depends only on the seed.
type ackPattern struct {
	seed uint64
	calm bool // little goes wrong, so that a fault stands out
}

// chooseAckType returns the acknowledgement for a record. For the first two deliveries, 18 of 100 records are released
// and 10 rejected, or 3 and 2 if the pattern is calm. Later deliveries are never released.
func (p ackPattern) chooseAckType(topic string, partition int32, offset int64, deliveries int32) kgo.AckStatus {
	rejected := 10
	released := 18
	if p.calm {
		rejected = 2
		released = 3
	}

	switch n := p.seededPercent(topic, partition, offset, deliveries); {
	case n < rejected:
		return kgo.AckReject
	case n < rejected+released && deliveries <= lastRelease:
		return kgo.AckRelease
	}
	return kgo.AckAccept
}

// nonHolderAlsoAccepts reports whether the latecomer also accepts a record: one in 50, at its first delivery. In a calm
// pattern, those are only of the first offsets.
func (p ackPattern) nonHolderAlsoAccepts(topic string, partition int32, offset int64, deliveries int32) bool {
	const calmFrom = 100
	isEligible := deliveries == 1 && (!p.calm || offset < calmFrom)
	return isEligible && p.seededPercent(topic, partition, offset, 0) < 2
}

// faultyMemberReleases reports whether the faulty member releases a record that the others may not: nine in ten.
func (p ackPattern) faultyMemberReleases(topic string, partition int32, offset int64, deliveries int32) bool {
	return deliveries <= lastFailure && p.seededPercent(topic, partition, offset, -deliveries) >= 10
}

// seededPercent returns a number below 100.
func (p ackPattern) seededPercent(topic string, partition int32, offset int64, deliveries int32) int {
	h := fnv.New64a()
	h.Write([]byte(topic))
	return rand.New(rand.NewPCG(p.seed^h.Sum64(), uint64(partition)<<48^uint64(offset)<<8^uint64(deliveries))).IntN(100)
}

// newMemberRand returns the random source for the other decisions of a member: when it flushes.
func (p ackPattern) newMemberRand(member int) *rand.Rand {
	return rand.New(rand.NewPCG(p.seed, uint64(member)))
}
