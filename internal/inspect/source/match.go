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
	finding
	record   Record
	addLimit func(line []byte)
	id       []byte // topic id in the latest line
	stream   []byte // stream id of the previous line
	run      *run   // the range that has the previous line
}

func newSearcher(r Record, addLimit func(line []byte)) *searcher {
	return &searcher{record: r, addLimit: addLimit, finding: newFinding()}
}

// block searches complete lines.
func (s *searcher) block(b []byte) {
	// the previous block may have belonged to another searcher
	s.run = nil
	s.stream = nil
	for line := range bytes.Lines(b) {
		if bytes.HasPrefix(line, lineStart) {
			s.line(line[:len(line)-1])
		}
	}
}

func (s *searcher) line(text []byte) {
	line := auditline.Scan(text)
	s.place(&line)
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
	s.noteCount(target.Group, line.HighestCount())
	if line.Unanswered() {
		s.noteUnanswered(text)
	}

	named := string(target.Topic) == s.record.Topic
	hasID := string(target.TopicID) == s.record.Topic
	nameless := target.Topic == nil
	if !named && !hasID && !nameless {
		return
	}
	if named && !bytes.Equal(target.TopicID, s.id) {
		s.id = bytes.Clone(target.TopicID)
		s.ids[string(s.id)] = true
	}
	if named || hasID {
		s.noteGroup(target.Group)
	} else {
		s.noteUnnamedGroup(target.TopicID, target.Group)
	}
	if target.Partition != s.record.Partition || !covers(&line, s.record.Offset) {
		return
	}
	if nameless {
		s.unnamed = append(s.unnamed, unnamed{string(target.TopicID), bytes.Clone(text)})
		return
	}
	s.lines = append(s.lines, bytes.Clone(text))
}

// noteUnanswered keeps the latest acknowledgements without a response. Their fetches may have taken any record of their group.
func (s *searcher) noteUnanswered(line []byte) {
	const most = 1024
	if len(s.unanswered) == most {
		s.unanswered = s.unanswered[1:]
	}
	s.unanswered = append(s.unanswered, bytes.Clone(line))
}

// noteCount keeps the highest delivery count of each group.
func (s *searcher) noteCount(group []byte, count int) {
	const lowestLimit = 2 // lower counts say nothing about a delivery limit
	if count > lowestLimit && count > s.counts[string(group)] {
		s.counts[string(group)] = count
	}
}

// maxPairs limits the pairs of group and stream. Clients can invent any number of groups.
const maxPairs = 1 << 16

// noteGroup records that the current stream has served a group with the record's topic.
func (s *searcher) noteGroup(group []byte) {
	if len(s.served) < maxPairs && !s.served[groupStream{string(group), string(s.stream)}] {
		s.served[groupStream{string(group), string(s.stream)}] = true
	}
}

// noteUnnamedGroup is noteGroup for a topic that may turn out to be the record's.
func (s *searcher) noteUnnamedGroup(id, group []byte) {
	if len(s.servedUnnamed) < maxPairs {
		s.servedUnnamed[unnamedGroup{string(id), groupStream{string(group), string(s.stream)}}] = true
	}
}

func covers(line *auditline.Line, offset int64) bool {
	for r := range line.Ranges() {
		if r.First <= offset && offset <= r.Last {
			return true
		}
	}
	return false
}
