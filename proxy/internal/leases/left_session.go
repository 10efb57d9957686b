package leases

import (
	"time"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/policy"
)

// NoteLeftSession notes that a ShareFetch removes partitions from the member's share session. Its records stay acquired.
func (m *Member) NoteLeftSession(topics codec.Array[codec.ForgottenTopic]) {
	c := m.connection
	now := c.tracker.now()
	c.mu.Lock()
	defer c.mu.Unlock()
	looked := 0
	for topic := range topics.All() {
		for index := range topic.Partitions.All() {
			if h := m.current().holdings[policy.PartitionID{Topic: topic.TopicID, Index: index}]; h != nil {
				h.leftSession = now
			}
			looked++
			c.breathe(looked)
		}
	}
}

// LeftSession returns when the member last removed a partition from its share session while it held records of it, or zero. The end of a warm-up counts as that, too: see FetchResult.WarmUp.
func (m *Member) LeftSession(at policy.PartitionID) time.Time {
	m.connection.mu.Lock()
	defer m.connection.mu.Unlock()
	if h := m.current().holdings[at]; h != nil {
		return h.leftSession
	}
	return time.Time{}
}
