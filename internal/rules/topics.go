package rules

import (
	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/internal/rules/match"
	"github.com/ackproxy/ackproxy/internal/wiring"
)

// selector has the conditions of a rule, and takes a group's retry topic for its source topic.
type selector struct {
	match.Selector
	sourceTopics wiring.SourceTopics
}

func (p *Policy) newSelector(m *Match) selector {
	s := selector{Selector: m.toSelector()}

	// The same partition and offset in a retry topic is another record.
	if m.Partitions == nil && m.Offsets == nil {
		s.sourceTopics = p.options.SourceTopics
	}
	return s
}

// matchesTopicOrSource checks a topic that a group reads.
func (s *selector) matchesTopicOrSource(group []byte, name string, id codec.UUID) bool {
	if s.MatchesTopic(name, id) {
		return true
	}
	sourceTopic := s.sourceTopics.OfBytes(group, name)
	return sourceTopic != name && s.MatchesTopic(sourceTopic, id)
}
