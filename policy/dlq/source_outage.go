package dlq

import (
	"sync"
	"time"

	"github.com/ackproxy/ackproxy/policy"
)

const (
	// archivedFetchTimeout leaves time to write if the source does not respond.
	archivedFetchTimeout = archivedChunkTimeout / 2
	// outageFetchTimeout is enough for a broker that an outage has spared.
	outageFetchTimeout = time.Second
	// maxFailedFetchTime is how long fetches that fail before their time-out may take together.
	maxFailedFetchTime = archivedFetchTimeout / 2
	// sourceOutageMemory is how long a failed fetch shortens the following ones.
	sourceOutageMemory = 10 * time.Second
)

// sourceOutage remembers the partitions whose archived records could not be fetched lately. Archived records exist only
// in memory until their dead letters are saved, so they must not each wait for the same dead broker.
type sourceOutage struct {
	mu               sync.Mutex
	lastFailure      time.Time
	partitions       map[policy.PartitionID]time.Time
	failedFetchTime  time.Duration // of the latest run of early failures
	lastEarlyFailure time.Time
}

// fetchTimeout returns how long the payloads of a partition are worth waiting for. With 0, the spool fetches them.
func (o *sourceOutage) fetchTimeout(partition policy.PartitionID, now time.Time) time.Duration {
	o.mu.Lock()
	defer o.mu.Unlock()

	switch {
	case now.Sub(o.lastFailure) >= sourceOutageMemory:
		o.partitions = nil
		return archivedFetchTimeout
	case now.Sub(o.partitions[partition]) >= sourceOutageMemory:
		return outageFetchTimeout
	}
	return 0
}

// addEarlyFailure adds a fetch that has failed before its time-out. A single one delays little, and the next fetch may
// find a new leader.
func (o *sourceOutage) addEarlyFailure(partition policy.PartitionID, took time.Duration, now time.Time) {
	o.mu.Lock()
	defer o.mu.Unlock()

	if now.Sub(o.lastEarlyFailure) >= sourceOutageMemory {
		o.failedFetchTime = 0
	}
	o.lastEarlyFailure = now
	o.failedFetchTime += took
	if o.failedFetchTime >= maxFailedFetchTime {
		o.addFailureLocked(partition, now)
	}
}

func (o *sourceOutage) addFailure(partition policy.PartitionID, now time.Time) {
	o.mu.Lock()
	defer o.mu.Unlock()

	o.addFailureLocked(partition, now)
}

func (o *sourceOutage) addFailureLocked(partition policy.PartitionID, now time.Time) {
	if o.partitions == nil {
		o.partitions = map[policy.PartitionID]time.Time{}
	}
	o.partitions[partition] = now
	o.lastFailure = now
	o.failedFetchTime = 0
}
