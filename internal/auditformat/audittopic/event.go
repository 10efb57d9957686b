package audittopic

import (
	"bytes"
	"math"
	"strconv"

	"github.com/ackproxy/ackproxy/internal/auditformat/auditline"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// indexedEvent has the parts of an audit event that key and index need.
type indexedEvent struct {
	scanned     auditline.Line
	stream      []byte // the content of the JSON string; nil if the text is no audit event
	controlKind []byte // the kind of a control event
	target      []byte // the same for all events about one partition in one group; nil if the line has no partition
	source      auditline.Target
	keySize     int // the size of the record's key, with which target begins
}

func parseEventForIndex(text []byte) indexedEvent {
	l := indexedEvent{scanned: auditline.Scan(text)}
	if !l.scanned.Numbered {
		return l
	}

	l.stream = l.scanned.Stream
	if l.scanned.Control {
		l.controlKind = l.scanned.ControlKind()
		return l
	}

	source, ok := l.scanned.Target()
	if !ok {
		return l
	}

	const numberAndSeparators = 14
	target := make([]byte, 0, len(source.TopicID)+len(source.Topic)+len(source.Group)+numberAndSeparators)
	target = append(target, source.TopicID...)
	target = append(target, '/')
	target = strconv.AppendInt(target, int64(source.Partition), 10)
	l.keySize = len(target)
	target = append(target, 0)
	target = append(target, source.Topic...)
	target = append(target, 0)
	l.target = append(target, source.Group...)
	l.source = source
	return l
}

// targetCache has an earlier line for each text of "target". A proxy writes the same few again and again.
type targetCache map[string]*indexedEvent

// parseEvent is like parseEventForIndex, but parses each target only once.
func (t *targetCache) parseEvent(text []byte) indexedEvent {
	const maxCached = 512
	scanned := auditline.Scan(text)
	target := scanned.TargetText()
	if !scanned.Numbered || scanned.Control || target == nil {
		return parseEventForIndex(text)
	}

	known := (*t)[string(target)]
	if known == nil {
		if len(*t)%maxCached == 0 {
			*t = targetCache{}
		}
		known = new(parseEventForIndex(bytes.Clone(text)))
		(*t)[string(target)] = known
	}

	l := *known
	l.scanned, l.stream = scanned, scanned.Stream
	return l
}

// recordKey returns TOPIC-ID/PARTITION, or the stream for a line that has no partition.
func (e *indexedEvent) recordKey() []byte {
	if e.target == nil {
		return e.stream
	}
	return e.target[:e.keySize]
}

// interval is a range of source offsets, with both ends. It is empty if low is above high.
type interval struct{ low, high int64 }

var emptyInterval = interval{low: math.MaxInt64, high: -1}

func (i interval) isEmpty() bool { return i.low > i.high }

func (i interval) union(b interval) interval {
	return interval{low: min(i.low, b.low), high: max(i.high, b.high)}
}

// offsetIntervals returns all offsets that the line names, and those that the broker has confirmed. A negative one
// counts as 0.
func (e *indexedEvent) offsetIntervals() (all, confirmed interval) {
	all = emptyInterval
	confirmed = emptyInterval
	for r := range e.scanned.Ranges() {
		named := interval{low: max(r.First, 0), high: max(r.Last, 0)}
		all = all.union(named)
		if r.Delivered {
			confirmed = confirmed.union(named)
		}
	}

	if all != confirmed && e.scanned.IsConfirmed() {
		return all, all
	}
	return all, confirmed
}

// TargetIfMentionsOffset returns the target of a line that names an offset.
func TargetIfMentionsOffset(text []byte, offset int64) (t Target, ok bool) {
	l := parseEventForIndex(text)
	all, _ := l.offsetIntervals()
	if offset < all.low || offset > all.high {
		return t, false
	}
	return l.parseTarget()
}

func (e *indexedEvent) parseTarget() (Target, bool) {
	t := Target{
		Group:     auditline.Unquote(e.source.Group),
		Topic:     auditline.Unquote(e.source.Topic),
		TopicID:   auditline.Unquote(e.source.TopicID),
		Partition: e.source.Partition,
	}
	return t, e.target != nil
}

// ConcernsAllRecords reports whether a line is about the log itself, and may matter for any record.
func ConcernsAllRecords(text []byte) bool {
	l := auditline.Scan(text)
	switch string(l.ControlKind()) {
	case event.KindStart, event.KindStop, event.KindGap, event.KindMissed, event.KindUnanswered,
		event.KindHiddenDelivery:
		return true
	}
	return false
}

func (e *indexedEvent) isAboutLimit() bool {
	return string(e.controlKind) == event.KindLimited || string(e.controlKind) == event.KindLimitEnded
}

// HighestCount returns the highest delivery count in a line, with its group. It returns 0 for counts that are too low
// to say anything about a delivery limit.
func HighestCount(text []byte) (group string, count int) {
	const lowestLimit = 2
	l := auditline.Scan(text)
	count = l.HighestCount()
	if count <= lowestLimit {
		return "", 0
	}
	target, ok := l.Target()
	if !ok {
		return "", 0
	}
	return auditline.Unquote(target.Group), count
}
