package auditlog

import (
	"bytes"
	"strconv"

	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// Parts of an audit line that ackproxy itself writes. Text from clients cannot contain them, because JSON escapes
// quotes.
var (
	lineStart    = []byte(event.Prefix + `"type":"`)
	controlType  = []byte(event.TypeControl + `"`)
	digestKind   = []byte(`"control":{"kind":"` + event.KindDigest + `"`)
	groupKey     = []byte(`"group":`)
	countKey     = []byte(`,"count":`)
	idKey        = []byte(`,"id":"`)
	streamKey    = []byte(`,"stream":{"id":`)
	seqKey       = []byte(`,"seq":`)
	topicKey     = []byte(`"topic":`)
	topicIDKey   = []byte(`"topic_id":"`)
	partitionKey = []byte(`"partition":`)
	firstKey     = []byte(`"first":`)
	lastKey      = []byte(`"last":`)
	null         = []byte("null")
)

// searcher searches blocks. Only one goroutine may use it.
type searcher struct {
	finding
	record Record
	topic  []byte // in the form of an audit line
	id     []byte // topic id in the latest line
	stream []byte // stream id of the previous line
	run    *run   // run of the previous line
}

func newSearcher(r Record) *searcher {
	return &searcher{record: r, topic: strconv.AppendQuote(nil, r.Topic), finding: newFinding()}
}

// block searches complete lines.
func (s *searcher) block(b []byte) {
	s.run, s.stream = nil, nil // the previous block may have belonged to another searcher
	for line := range bytes.Lines(b) {
		if bytes.HasPrefix(line, lineStart) {
			s.line(line[:len(line)-1])
		}
	}
}

func (s *searcher) line(line []byte) {
	rest := line[len(lineStart):]
	control := bytes.HasPrefix(rest, controlType)
	rest = s.place(rest)
	if control {
		if !bytes.Contains(rest, digestKind) {
			s.lines = append(s.lines, bytes.Clone(line))
		}
		return
	}
	rest = fromMember(rest, `"target":`, '{')
	at := indexFrom(rest, topicKey, len(`"topi`))
	if at < 0 {
		return
	}
	head, ranges := rest[:at], fromMember(rest[at:], `":`, '[')
	s.noteCounts(head, ranges[:bytes.IndexByte(ranges, ']')+1]) // the first list has all counts
	rest = rest[at+len(topicKey):]
	named, nameless := bytes.HasPrefix(rest, s.topic), bytes.HasPrefix(rest, null)
	if !named && !nameless && len(s.record.Topic) != 22 {
		return
	}
	id := text(after(rest, topicIDKey))
	switch {
	case named:
		if !bytes.Equal(id, s.id) {
			s.id = bytes.Clone(id)
			s.ids[string(id)] = true
		}
	case !nameless && string(id) != s.record.Topic:
		return
	}
	if !nameless || string(id) == s.record.Topic {
		s.noteGroup(groupOf(head))
	}
	if !s.covers(rest, ranges) {
		return
	}
	if nameless {
		s.unnamed = append(s.unnamed, unnamed{string(id), bytes.Clone(line)})
		return
	}
	s.lines = append(s.lines, bytes.Clone(line))
}

// fromMember returns the text from the first list or object on whose key ends like this, or nil. One rare byte, its
// bracket, is found much faster than a key.
func fromMember(b []byte, keyEnd string, bracket byte) []byte {
	for {
		at := bytes.IndexByte(b, bracket)
		if at < 0 {
			return nil
		}
		if at >= len(keyEnd) && string(b[at-len(keyEnd):at]) == keyEnd {
			return b[at:]
		}
		b = b[at+1:]
	}
}

// noteCounts keeps the highest delivery count of each group. head is the text before the topic, and rest has the
// ranges.
func (s *searcher) noteCounts(head, rest []byte) {
	const lowestLimit = 2 // lower counts say nothing about a delivery limit
	highest := int64(0)
	for rest = after(rest, countKey); rest != nil; rest = after(rest, countKey) {
		count, _ := number(rest)
		highest = max(highest, count)
	}
	if highest <= lowestLimit {
		return
	}
	if group := groupOf(head); int(highest) > s.counts[string(group)] {
		s.counts[string(group)] = int(highest)
	}
}

// groupOf returns the group as JSON text. It is the last member of head, the text before the topic.
func groupOf(head []byte) []byte {
	return bytes.TrimSuffix(after(head, groupKey), []byte(","))
}

// noteGroup notes that the current stream has served a group with the record's topic.
func (s *searcher) noteGroup(group []byte) {
	const maxPairs = 1 << 16 // clients can invent any number of groups
	if len(s.served) < maxPairs && !s.served[groupStream{string(group), string(s.stream)}] {
		s.served[groupStream{string(group), string(s.stream)}] = true
	}
}

// covers reports whether rest, the text after the name of the topic, has the right partition, and ranges has the
// offset.
func (s *searcher) covers(rest, ranges []byte) bool {
	rest = after(rest, partitionKey)
	if p, ok := number(rest); !ok || p != int64(s.record.Partition) {
		return false
	}
	for rest = ranges; ; {
		if rest = after(rest, firstKey); rest == nil {
			return false
		}
		first, ok1 := number(rest)
		last, ok2 := number(after(rest, lastKey))
		if ok1 && ok2 && first <= s.record.Offset && s.record.Offset <= last {
			return true
		}
	}
}

// after returns the text after a key, or nil.
func after(b, key []byte) []byte {
	i := indexFrom(b, key, 1+bytes.IndexByte(key, '"'))
	if i < 0 {
		return nil
	}
	return b[i+len(key):]
}

// indexFrom is like bytes.Index, but looks for the byte key[rare] first. Keys begin with quotes and commas, at each of
// which bytes.Index would stop.
func indexFrom(b, key []byte, rare int) int {
	for at := 0; at+len(key) <= len(b); at++ {
		skipped := bytes.IndexByte(b[at+rare:], key[rare])
		if skipped < 0 {
			break
		}
		if at += skipped; b[at] == key[0] && bytes.HasPrefix(b[at:], key) {
			return at
		}
	}
	return -1
}

// text returns the text before the next quote.
func text(b []byte) []byte { return b[:max(0, bytes.IndexByte(b, '"'))] }

// number reads a number. Offsets above 2^53 are in quotes.
func number(b []byte) (n int64, ok bool) {
	b = bytes.TrimPrefix(b, []byte(`"`))
	i := 0
	for ; i < len(b) && i < 19 && '0' <= b[i] && b[i] <= '9'; i++ {
		n = n*10 + int64(b[i]-'0')
	}
	return n, i > 0 && n >= 0
}
