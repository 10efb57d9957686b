package dlq

import (
	"time"

	"github.com/ackproxy/ackproxy/policy"
)

const (
	// archivedFetchTimeout leaves time to write if the source does not respond.
	archivedFetchTimeout = archivedChunkTimeout / 2
	// outageFetchTimeout is enough for a broker that an outage has spared.
	outageFetchTimeout = time.Second
	// sourceOutageMemory is how long a failed fetch shortens the following ones.
	sourceOutageMemory = 10 * time.Second
)

// sourceOutage remembers the partitions whose archived records could not be fetched lately. Archived records exist only
// in memory until their dead letters are saved, so they must not each wait for the same dead broker.
type sourceOutage struct {
	lastFailure time.Time
	partitions  map[policy.PartitionID]time.Time
}

// fetchTimeout returns how long the payloads of a partition are worth waiting for. With 0, the spool fetches them.
func (o *sourceOutage) fetchTimeout(partition policy.PartitionID, now time.Time) time.Duration {
	switch {
	case now.Sub(o.lastFailure) >= sourceOutageMemory:
		o.partitions = nil
		return archivedFetchTimeout
	case now.Sub(o.partitions[partition]) >= sourceOutageMemory:
		return outageFetchTimeout
	}
	return 0
}

func (o *sourceOutage) addFailure(partition policy.PartitionID, now time.Time) {
	if o.partitions == nil {
		o.partitions = map[policy.PartitionID]time.Time{}
	}
	o.partitions[partition] = now
	o.lastFailure = now
}
