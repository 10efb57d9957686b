package truth

import (
	"fmt"
	"math/rand/v2"
	"time"
)

// How the proxies know the delivery limit.
const (
	limitFromBroker = "broker" // the policy dlq reads it
	limitConfigured = "configured"
	limitAssumed    = "assumed"
)

// Kinds of producers.
const (
	plainProducer = "plain"
	zstdProducer  = "idempotent with zstd"
	txnProducer   = "transactional" // aborts every fourth transaction
)

// What an administrator does.
const (
	deleteRecords = "deletes records"
	resetOffsets  = "resets the offsets"
	changeLock    = "changes the lock"
	raiseLimit    = "raises the limit"
)

// plan is what a seed chooses.
type plan struct {
	limit       int
	limitSource string
	lock        time.Duration
	isolation   string
	topic       map[string]string
	producer    string
	admin       string
	clocks      []time.Duration // for each proxy, how far its log is shifted
	firstFault  int
}

func choose[T any](rng *rand.Rand, all ...T) T { return all[rng.IntN(len(all))] }

// cycle chooses so that consecutive seeds try every value.
func cycle[T any](n uint64, all ...T) T { return all[n%uint64(len(all))] }

func newPlan(seed uint64, rng *rand.Rand) plan {
	p := plan{
		limit:       choose(rng, 2, 3, 5, 8),
		limitSource: cycle(seed/2, limitFromBroker, limitAssumed, limitConfigured),
		lock:        choose(rng, 3*time.Second, 5*time.Second),
		isolation:   choose(rng, "read_uncommitted", "read_committed"),
		topic: choose(rng, map[string]string{"compression.type": "producer"}, map[string]string{"compression.type": "gzip", "message.timestamp.type": "LogAppendTime"},
			map[string]string{"cleanup.policy": "compact,delete", "segment.ms": "2000", "min.cleanable.dirty.ratio": "0.01"}),
		producer:   cycle(seed+seed/3, plainProducer, txnProducer, zstdProducer),
		admin:      cycle(seed, deleteRecords, resetOffsets, changeLock, raiseLimit),
		clocks:     []time.Duration{0, 2 * time.Second, -2 * time.Second}[:cycle(seed, 1, 3, 2)],
		firstFault: rng.IntN(12),
	}
	if p.admin == raiseLimit { // otherwise the proxies would have to be configured anew
		p.limitSource = limitFromBroker
	}
	return p
}

// String describes the plan in one line.
func (p plan) String() string {
	return fmt.Sprintf("limit %d (%s), lock %s, %s, topic %v, producer %s, an administrator %s, proxies with clocks %v",
		p.limit, p.limitSource, p.lock, p.isolation, p.topic, p.producer, p.admin, p.clocks)
}
