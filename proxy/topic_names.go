package proxy

import (
	"sync"
	"sync/atomic"
	"time"

	lru "github.com/hashicorp/golang-lru/v2"

	"github.com/ackproxy/ackproxy/codec"
)

const (
	maxTopicNames = 16384
	// refusalLasts is how long a broker's refusal to name a topic counts. Permissions may change.
	refusalLasts = time.Minute
)

// topicNames has the names of topics by their ids, as Metadata answers have told them. It is safe for concurrent use.
type topicNames struct {
	all *lru.Cache[codec.UUID, *topicName]
	mu  sync.Mutex // keeps recent in step with all
	// recent has the ids in use, also those without a name. Every share request looks them up, so reading it takes no lock.
	recent [256]atomic.Pointer[topicName]
	// refused says when a broker last refused to name a topic. The entry is removed when a connection asks again.
	refused *lru.Cache[codec.UUID, time.Time]
	// version is the version of Metadata for asking by id. It is 0 until an ApiVersions answer has offered one.
	version atomic.Int32
}

type topicName struct {
	id      codec.UUID
	name    string
	unknown bool // only in recent
}

func newTopicNames() *topicNames {
	n := &topicNames{}
	n.all, _ = lru.New[codec.UUID, *topicName](maxTopicNames) // only a size below 1 is an error
	n.refused, _ = lru.New[codec.UUID, time.Time](maxTopicNames)
	return n
}

// slot returns the place of an id in recent. Ids are random.
func (n *topicNames) slot(id codec.UUID) *atomic.Pointer[topicName] { return &n.recent[id[0]^id[15]] }

func (n *topicNames) get(id codec.UUID) (string, bool) {
	slot := n.slot(id)
	t := slot.Load()
	if t == nil || t.id != id {
		t = n.load(id, slot)
	}
	return t.name, !t.unknown
}

// load fills the slot of an id.
func (n *topicNames) load(id codec.UUID, slot *atomic.Pointer[topicName]) *topicName {
	n.mu.Lock()
	defer n.mu.Unlock()
	t, ok := n.all.Get(id)
	if !ok {
		t = &topicName{id: id, unknown: true}
	}
	slot.Store(t)
	return t
}

func (n *topicNames) add(id codec.UUID, name string) {
	if old, ok := n.all.Get(id); ok && old.name == name {
		return
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	t := &topicName{id: id, name: name}
	n.all.Add(id, t)
	slot := n.slot(id)
	if old := slot.Load(); old != nil && old.id == id {
		slot.Store(t)
	}
}

// noteVersions notes the versions of Metadata that a broker offers.
func (n *topicNames) noteVersions(lowest, highest int16) {
	const firstWithIDs = 12 // brokers close the connection if an older version asks by id
	version := max(lowest, firstWithIDs)
	if version > min(highest, codec.MaxVersion(codec.KeyMetadata)) {
		version = 0
	}
	n.version.Store(int32(version))
}

// TopicName returns the name of a topic, if a Metadata answer has named its id.
func (s *Server) TopicName(id codec.UUID) (string, bool) { return s.names.get(id) }

// ExpectsTopicName reports whether it is worth waiting for a name that TopicName does not know. The server asks for the
// name as soon as a broker has confirmed the id to a client. The result is false if brokers cannot be asked, or if one
// has just refused.
func (s *Server) ExpectsTopicName(id codec.UUID) bool {
	if s.names.version.Load() == 0 {
		return false
	}
	at, refused := s.names.refused.Peek(id)
	return !refused || time.Since(at) >= refusalLasts
}
