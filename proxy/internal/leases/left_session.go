package leases

import (
	"time"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/policy"
)

// RecordLeftSession records that a ShareFetch removes partitions from the member's share session. Its records stay
// acquired.
func (m *Member) RecordLeftSession(topics codec.Array[codec.ForgottenTopic]) {
	c := m.connection
	now := c.tracker.now()

	c.mu.Lock()
	defer c.mu.Unlock()

	visited := 0
	for topic := range topics.All() {
		for index := range topic.Partitions.All() {
			if leases := m.registeredInstance().partitions[policy.PartitionID{Topic: topic.TopicID,
				Index: index}]; leases != nil {
				leases.leftSessionAt = now
			}
			visited++
			c.yieldLockPeriodically(visited)
		}
	}
}

// LeftSession returns when the member last removed a partition from its share session while it held records of it, or
// zero. The end of a warm-up counts as that, too: see FetchResult.WarmUp.
func (m *Member) LeftSession(partition policy.PartitionID) time.Time {
	m.connection.mu.Lock()
	defer m.connection.mu.Unlock()
	if leases := m.registeredInstance().partitions[partition]; leases != nil {
		return leases.leftSessionAt
	}
	return time.Time{}
}
