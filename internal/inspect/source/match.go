package source

import (
	"bytes"

	"github.com/ackproxy/ackproxy/internal/auditformat/auditline"
	"github.com/ackproxy/ackproxy/internal/auditformat/proxystatus"
	"github.com/ackproxy/ackproxy/internal/inspect/limitlog"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// searcher searches blocks. Only one goroutine may use it.
type searcher struct {
	searchResults
	record       Record
	addLimit     func(line []byte)
	topicID      []byte    // topic id in the latest line
	stream       []byte    // stream id of the previous line
	currentRange *seqRange // the range that has the previous line
}

func newSearcher(r Record, addLimit func(line []byte)) *searcher {
	return &searcher{record: r, addLimit: addLimit, searchResults: newSearchResults()}
}

// searchBlock searches complete lines.
func (s *searcher) searchBlock(b []byte) {
	// the previous block may have belonged to another searcher
	s.currentRange = nil
	s.stream = nil
	for line := range bytes.Lines(b) {
		if bytes.HasPrefix(line, lineStart) {
			s.searchLine(line[:len(line)-1])
		}
	}
}

func (s *searcher) searchLine(text []byte) {
	line := auditline.Scan(text)
	s.recordSeq(&line)
	if line.Control {
		switch kind := string(line.ControlKind()); {
		case limitlog.IsLimitKind(kind):
			s.addLimit(text)
		case kind != event.KindDigest && kind != proxystatus.Kind:
			s.lines = append(s.lines, bytes.Clone(text))
		}
		return
	}

	target, ok := line.Target()
	if !ok || string(line.Type) == event.TypeRequests { // a refused group was not served
		return
	}

	s.recordDeliveryCount(target.Group, line.HighestCount())
	if line.IsUnansweredAck() {
		s.retainUnansweredAck(text)
	}

	named := string(target.Topic) == s.record.Topic
	hasID := string(target.TopicID) == s.record.Topic
	nameless := target.Topic == nil
	if !named && !hasID && !nameless {
		return
	}
	if named && !bytes.Equal(target.TopicID, s.topicID) {
		s.topicID = bytes.Clone(target.TopicID)
		s.topicIDs[string(s.topicID)] = true
	}

	if named || hasID {
		s.recordServedGroup(target.Group)
	} else {
		s.recordGroupOfUnnamedTopic(target.TopicID, target.Group)
	}
	if target.Partition != s.record.Partition || !eventCoversOffset(&line, s.record.Offset) {
		return
	}
	if nameless {
		s.unnamed = append(s.unnamed, unnamedTopicLine{id: string(target.TopicID), line: bytes.Clone(text)})
		return
	}

	s.lines = append(s.lines, bytes.Clone(text))
}

// retainUnansweredAck keeps the latest acknowledgements without a response. Their fetches may have taken any record of
// their group.
func (s *searcher) retainUnansweredAck(line []byte) {
	const maxRetained = 1024
	if len(s.unanswered) == maxRetained {
		s.unanswered = s.unanswered[1:]
	}
	s.unanswered = append(s.unanswered, bytes.Clone(line))
}

// recordDeliveryCount keeps the highest delivery count of each group.
func (s *searcher) recordDeliveryCount(group []byte, count int) {
	const lowestLimit = 2 // lower counts say nothing about a delivery limit
	if count > lowestLimit && count > s.highestCounts[string(group)] {
		s.highestCounts[string(group)] = count
	}
}

// maxGroupStreamPairs limits the pairs of group and stream. Clients can invent any number of groups.
const maxGroupStreamPairs = 1 << 16

// recordServedGroup records that the current stream has served a group with the record's topic.
func (s *searcher) recordServedGroup(group []byte) {
	if len(s.served) < maxGroupStreamPairs && !s.served[groupStream{group: string(group), stream: string(s.stream)}] {
		s.served[groupStream{group: string(group), stream: string(s.stream)}] = true
	}
}

// recordGroupOfUnnamedTopic is recordServedGroup for a topic that may turn out to be the record's.
func (s *searcher) recordGroupOfUnnamedTopic(id, group []byte) {
	if len(s.servedUnnamed) < maxGroupStreamPairs {
		s.servedUnnamed[unnamedGroup{
			id:          string(id),
			groupStream: groupStream{group: string(group), stream: string(s.stream)},
		}] = true
	}
}

func eventCoversOffset(line *auditline.Line, offset int64) bool {
	for r := range line.Ranges() {
		if r.First <= offset && offset <= r.Last {
			return true
		}
	}
	return false
}
