package topology

import (
	"sync"
	"sync/atomic"
	"time"

	lru "github.com/hashicorp/golang-lru/v2"

	"github.com/ackproxy/ackproxy/codec"
)

const (
	maxTopicNames = 16384
	// RefusalTTL is how long a broker's refusal to name a topic counts. Permissions may change.
	RefusalTTL = time.Minute
)

// TopicNames has the names of topics by their ids, as Metadata responses have reported them. It is safe for concurrent
// use.
type TopicNames struct {
	all *lru.Cache[codec.UUID, *topicName]
	mu  sync.Mutex // keeps recent in step with all
	// recent has the ids in use, also those without a name. Every share request looks them up, so reading it takes no
	// lock.
	recent [256]atomic.Pointer[topicName]
	// refused says when a broker last refused to name a topic. The entry is removed when a connection asks again.
	refused *lru.Cache[codec.UUID, time.Time]
	// version is the version of Metadata for asking by id. It is 0 until an ApiVersions response has offered one.
	version atomic.Int32
}

type topicName struct {
	id      codec.UUID
	name    string
	unknown bool // only in recent
}

func newTopicNames() *TopicNames {
	n := &TopicNames{}
	n.all, _ = lru.New[codec.UUID, *topicName](maxTopicNames) // only a size below 1 is an error
	n.refused, _ = lru.New[codec.UUID, time.Time](maxTopicNames)
	return n
}

// cacheSlot returns the place of an id in recent. Ids are random.
func (n *TopicNames) cacheSlot(id codec.UUID) *atomic.Pointer[topicName] {
	return &n.recent[id[0]^id[15]]
}

// Get returns the name of a topic, if it is known.
func (n *TopicNames) Get(id codec.UUID) (string, bool) {
	slot := n.cacheSlot(id)
	t := slot.Load()
	if t == nil || t.id != id {
		t = n.fillCacheSlot(id, slot)
	}
	return t.name, !t.unknown
}

// fillCacheSlot fills the slot of an id.
func (n *TopicNames) fillCacheSlot(id codec.UUID, slot *atomic.Pointer[topicName]) *topicName {
	n.mu.Lock()
	defer n.mu.Unlock()
	t, ok := n.all.Get(id)
	if !ok {
		t = &topicName{id: id, unknown: true}
	}
	slot.Store(t)
	return t
}

// Add records the name of a topic.
func (n *TopicNames) Add(id codec.UUID, name string) {
	if old, ok := n.all.Get(id); ok && old.name == name {
		return
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	t := &topicName{id: id, name: name}
	n.all.Add(id, t)
	slot := n.cacheSlot(id)
	if old := slot.Load(); old != nil && old.id == id {
		slot.Store(t)
	}
}

// RecordMetadataVersions records the versions of Metadata that a broker offers.
func (n *TopicNames) RecordMetadataVersions(lowest, highest int16) {
	const firstWithIDs = 12 // brokers close the connection if an older version asks by id
	version := max(lowest, firstWithIDs)
	if version > min(highest, codec.MaxVersion(codec.KeyMetadata)) {
		version = 0
	}
	n.version.Store(int32(version))
}

// Expects reports whether a name that is not known may still come: brokers can be asked, and none has just refused.
func (n *TopicNames) Expects(id codec.UUID) bool {
	if n.MetadataVersion() == 0 {
		return false
	}
	at, refused := n.refused.Peek(id)
	return !refused || time.Since(at) >= RefusalTTL
}

// MetadataVersion returns the version of Metadata for asking by id, or 0 if no broker has offered one.
func (n *TopicNames) MetadataVersion() int16 { return int16(n.version.Load()) }

// ClearRefusal records that a connection is going to ask for a name. Its client may have more rights than one that was
// refused.
func (n *TopicNames) ClearRefusal(id codec.UUID) { n.refused.Remove(id) }

// RecordRefusal records that a broker has refused to name a topic.
func (n *TopicNames) RecordRefusal(id codec.UUID) { n.refused.Add(id, time.Now()) }
