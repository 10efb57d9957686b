package tail

import (
	"bytes"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/term"
	"github.com/ackproxy/ackproxy/internal/auditformat/auditline"
	"github.com/ackproxy/ackproxy/internal/inspect/story"
)

const (
	// maxBufferedBytes limits the events that wait until another event names their topic.
	maxBufferedBytes = 64 << 20
	// maxTopicIDs limits the ids that are remembered. Clients can invent any number.
	maxTopicIDs = 1 << 16
)

// noName is in every line that has only the id of its topic.
var noName = []byte(`"topic":null`)

// topicMatcher applies --topic. An event may have only the id of its topic, if the proxy did not know the name. Such an
// event matches if any other event has that id with the wanted name, even a later one. It is safe for concurrent use.
type topicMatcher struct {
	wanted   string        // a name or an id
	lookUpID func() string // asks a cluster for the id of the name; called at most once; may be nil

	mu            sync.Mutex
	matches       map[string]bool             // by id, for the ids whose names are known
	undecided     map[string]*undecidedEvents // by id, for the others that a line had
	bufferedBytes int
	lateMatches   [][]byte // buffered events that have turned out to match
	revised       bool     // a line has turned out to match after it was refused
}

// undecidedEvents has the events about one topic id that match in all other respects.
type undecidedEvents struct {
	buffered [][]byte // the oldest ones, as far as they had room
	dropped  int
}

func newTopicMatcher(wanted string) *topicMatcher {
	return &topicMatcher{
		wanted:    wanted,
		matches:   map[string]bool{wanted: true},
		undecided: map[string]*undecidedEvents{},
	}
}

// mayMatch rules out most lines of other topics, much faster than they can be parsed. It learns ids on the way, so it
// must see every line, whatever the other filters say.
func (m *topicMatcher) mayMatch(line []byte) bool {
	if strings.ContainsFunc(m.wanted, mayBeEscaped) {
		return true // no topic has such a name
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	mentioned := bytes.Contains(line, []byte(m.wanted))
	if mentioned || len(m.undecided) > 0 {
		m.learnTopicID(line)
	}
	return mentioned || bytes.Contains(line, noName)
}

// learnTopicID records the id and the name that a line has. The caller holds m.mu.
func (m *topicMatcher) learnTopicID(line []byte) {
	scanned := auditline.Scan(line)
	target, ok := scanned.Target()
	if !ok || target.Topic == nil || target.TopicID == nil {
		return
	}
	if _, known := m.matches[string(target.TopicID)]; !known {
		m.resolveTopicID(string(target.TopicID), string(target.Topic) == m.wanted)
	}
}

// resolveTopicID records whether an id is the id of the wanted topic. The caller holds m.mu.
func (m *topicMatcher) resolveTopicID(id string, matches bool) {
	if matches || len(m.matches) < maxTopicIDs {
		m.matches[id] = matches
	}

	l := m.undecided[id]
	if l == nil {
		return
	}

	for _, line := range l.buffered {
		m.bufferedBytes -= len(line)
	}

	if matches {
		m.lateMatches = append(m.lateMatches, l.buffered...)
		m.revised = true
	}

	l.buffered = nil
	if !matches || l.dropped == 0 {
		delete(m.undecided, id)
	}
}

// matchOrBuffer reports whether an event that all other filters accept is about the wanted topic. If that is not known
// yet, the result is false, and with buffer a copy of the line is kept for takeLateMatches.
func (m *topicMatcher) matchOrBuffer(e *story.Event, line []byte, bufferIfTopicUnknown bool) (isMatch bool) {
	t := &e.Target
	if t.Topic != "" || t.TopicID == "" {
		return t.Topic == m.wanted || t.TopicID == m.wanted
	}

	m.mu.Lock()
	defer m.mu.Unlock()

	if _, known := m.matches[t.TopicID]; !known && m.lookUpID != nil {
		if id := m.lookUpID(); id != "" {
			m.resolveTopicID(id, true)
		}
		m.lookUpID = nil
	}
	if matches, known := m.matches[t.TopicID]; known {
		return matches
	}

	l := m.undecided[t.TopicID]
	if l == nil && len(m.undecided) >= maxTopicIDs {
		return false
	}
	if l == nil {
		l = &undecidedEvents{}
		m.undecided[strings.Clone(t.TopicID)] = l
	}

	switch {
	case !bufferIfTopicUnknown:
	case m.bufferedBytes+len(line) > maxBufferedBytes:
		l.dropped++
	default:
		l.buffered = append(l.buffered, bytes.Clone(line))
		m.bufferedBytes += len(line)
	}
	return false
}

// takeLateMatches returns the buffered events that have turned out to match since the last call.
func (m *topicMatcher) takeLateMatches() [][]byte {
	m.mu.Lock()
	defer m.mu.Unlock()
	released := m.lateMatches
	m.lateMatches = nil
	return released
}

// takeLateMatchFlag reports whether a line has turned out to match since the last call, after matchOrBuffer had refused
// it.
func (m *topicMatcher) takeLateMatchFlag() (hadLateMatch bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	revised := m.revised
	m.revised = false
	return revised
}

// wantedNameForID returns the wanted name for an id that belongs to it, and "" for any other.
func (m *topicMatcher) wantedNameForID(id string) string {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.matches[id] {
		return m.wanted
	}
	return ""
}

// skippedEventsWarning says which lines were left out although they may match. It returns "" if there are none.
func (m *topicMatcher) skippedEventsWarning() string {
	m.mu.Lock()
	defer m.mu.Unlock()
	if len(m.undecided) == 0 || (len(m.wanted) == idLength && !m.sawWantedTopicName()) {
		return ""
	}
	list := term.JoinFirst(slices.Sorted(maps.Keys(m.undecided)), 3)
	return "left out events that have only the id of their topic (" + list + "); to see them, write --topic=ID"
}

// idLength is the length of a topic's id as text.
const idLength = 22

// sawWantedTopicName reports whether a line had what is wanted as the name of a topic. The caller holds m.mu.
func (m *topicMatcher) sawWantedTopicName() bool {
	for id, matches := range m.matches {
		if matches && id != m.wanted {
			return true
		}
	}
	return false
}
