package auditline

import (
	"bytes"
	"iter"
	"math"

	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// Target has the fields of "target". The texts are the contents of JSON strings, or nil for null.
type Target struct {
	Group, Topic, TopicID []byte
	Partition             int32
}

// Target returns the partition that a line is about. ok is false if it is about none.
func (l *Line) Target() (t Target, ok bool) {
	for key, value := range objectFields(findArrayOrObjectByKey(l.rest, `"target":`, '{')) {
		switch string(key) {
		case "group":
			t.Group = stripQuotes(value)
		case "topic":
			t.Topic = stripQuotes(value)
		case "topic_id":
			t.TopicID = stripQuotes(value)
		case "partition":
			var partition int64
			partition, _, ok = parseLeadingInt(value)
			t.Partition = int32(partition)
		}
	}

	return t, ok
}

// Range is a range of offsets, with both ends.
type Range struct {
	First, Last int64
	Delivered   bool // it has a delivery count, so it comes from the broker and not from a client
}

// Ranges returns all ranges of offsets in a line: delivered, acknowledged, edited by a policy, or with dead letters.
func (l *Line) Ranges() iter.Seq[Range] {
	return func(yield func(Range) bool) {
		for rest := l.rest; ; {
			key := bytes.Index(rest, []byte(`first":`))
			if key < 0 {
				return
			}

			// A range has no objects inside, and no texts of clients.
			begin := bytes.LastIndexByte(rest[:key], '{')
			isListElement := begin > 0 && (rest[begin-1] == '[' || rest[begin-1] == ',')

			isRange := isListElement && rest[key-1] == '"'
			if isRange && !yield(parseOffsetRange(rest[begin:])) {
				return
			}
			rest = rest[key+1:]
		}
	}
}

func parseOffsetRange(object []byte) (r Range) {
	for key, value := range objectFields(object) {
		switch string(key) {
		case "first":
			r.First = parseOffset(value)
		case "last":
			r.Last = parseOffset(value)
		case "count":
			r.Delivered = true
		}
	}
	return r
}

// parseOffset reads an offset. Those above 2^53 are in quotes.
func parseOffset(value []byte) int64 {
	value, _ = cutPrefix(value, `"`)
	n, _, _ := parseLeadingInt(value)
	return n
}

// HighestCount returns the highest delivery count in a line, or 0.
func (l *Line) HighestCount() int {
	const key = `"count":`
	highest := int64(0)

	// Counts stand only in lists, and one rare byte is found much faster than a key.
	for rest := l.rest; ; {
		rest = findArrayOrObjectByKey(rest, `":`, '[')
		end := bytes.IndexByte(rest, ']')
		if end < 0 {
			return int(min(highest, math.MaxInt32))
		}

		for list := rest[:end]; ; {
			at := bytes.Index(list, []byte(key[1:]))
			if at < 0 {
				break
			}
			count, after, _ := parseLeadingInt(list[at+len(key)-1:])
			if at > 0 && list[at-1] == '"' {
				highest = max(highest, count)
			}
			list = after
		}

		rest = rest[end:]
	}
}

// IsConfirmed reports whether the broker has confirmed more ranges than those that are marked as delivered: the line is
// no acknowledgement, the broker has accepted it, or the line lists only some of its deliveries.
func (l *Line) IsConfirmed() bool {
	if findArrayOrObjectByKey(l.rest, `"delivery":`, '[') == nil {
		return true
	}
	state := objectFieldValue(findArrayOrObjectByKey(l.rest, `"verdict":`, '{'), "state")
	return string(stripQuotes(state)) == event.VerdictAccepted || bytes.Contains(l.rest, []byte(`"delivery_omitted":`))
}

// IsUnansweredAck reports whether a line is an acknowledgement whose verdict is not known.
func (l *Line) IsUnansweredAck() bool {
	return string(l.Type) == event.TypeAck &&
		bytes.Contains(l.rest, []byte(`"verdict":{"state":"`+event.VerdictUnknown+`"`))
}

// HasDelivery reports whether lease.ranges or ack.delivery has an element.
func (l *Line) HasDelivery() bool {
	key := `"ranges":`
	switch string(l.Type) {
	case event.TypeAck:
		key = `"delivery":`
	case event.TypeAcquire, event.TypeLeaseLapsed, event.TypePresumedArchived:
	default:
		return false
	}
	return bytes.HasPrefix(findArrayOrObjectByKey(l.rest, key, '['), []byte("[{"))
}

// HasDeadLetters reports whether a line has the field dead_letters.
func (l *Line) HasDeadLetters() bool {
	return findArrayOrObjectByKey(l.rest, `"dead_letters":`, '[') != nil
}

// TargetText returns the object "target" without reading its fields, or nil if that is not possible. Lines with the
// same text have the same Target.
func (l *Line) TargetText() []byte {
	target := findArrayOrObjectByKey(l.rest, `"target":`, '{')
	target = target[:bytes.IndexByte(target, '}')+1]
	// A brace in a name cannot follow this key, whose quotes would be escaped there.
	if !bytes.HasSuffix(target[:bytes.LastIndexByte(target, ':')+1], []byte(`,"partition":`)) {
		return nil
	}
	return target
}
