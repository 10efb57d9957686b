package audittopic

import (
	"bytes"
	"encoding/json"
	"math"
	"slices"
)

const controlPrefix = `{"v":1,"type":"audit.control"`

// line has the parts of an audit line that key and index need. They are cut from its bytes, which is much faster
// than parsing. Texts cannot imitate the patterns, because their quotes are escaped.
type line struct {
	stream  []byte // the content of the JSON string
	control []byte // the kind of a control line
	target  []byte // the members of "target" from group to partition; nil if it has no partition
	rest    []byte // what follows them
}

func between(b []byte, from, to string) (inner, rest []byte) {
	_, b, _ = bytes.Cut(b, []byte(from))
	if inner, rest, ok := bytes.Cut(b, []byte(to)); ok {
		return inner, rest
	}
	return nil, nil
}

func split(text []byte) (l line) {
	var rest []byte
	l.stream, rest = between(text, `stream":{"id":"`, `","seq":`)
	if bytes.HasPrefix(text, []byte(controlPrefix)) {
		l.control, _ = between(rest, `control":{"kind":"`, `"`)
		return l
	}
	_, rest, _ = bytes.Cut(rest, []byte(`get":{"broker_id"`))
	if at := bytes.Index(rest, []byte(`"group":`)); at >= 0 {
		if number, after := between(rest[at:], `","partition":`, `}`); number != nil {
			l.target, l.rest = rest[at:len(rest)-len(after)-1], after
		}
	}
	return l
}

// key returns TOPIC-ID/PARTITION, or the stream for a line that has no partition.
func (l *line) key() []byte {
	if l.target == nil {
		return l.stream
	}
	id, rest := between(l.target, `"topic_id":"`, `"`)
	_, partition, _ := bytes.Cut(rest, []byte(`"partition":`))
	partition, _, _ = bytes.Cut(partition, []byte(","))
	return append(append(append(make([]byte, 0, len(id)+1+len(partition)), id...), '/'), partition...)
}

// interval is a range of source offsets, with both ends. It is empty if low is above high.
type interval struct{ low, high int64 }

var emptyInterval = interval{math.MaxInt64, -1}

func (a interval) empty() bool               { return a.low > a.high }
func (a interval) union(b interval) interval { return interval{min(a.low, b.low), max(a.high, b.high)} }

// offsets returns all offsets that the line names, and those that the broker has confirmed.
func (l *line) offsets() (all, confirmed interval) {
	all = named(l.rest)
	deliveries, rest := between(l.rest, `delivery":[`, `]`)
	if rest == nil || bytes.Contains(rest, []byte(`verdict":{"state":"accepted"`)) || bytes.HasPrefix(rest, []byte(`,"delivery_omitted"`)) {
		return all, all
	}
	return all, named(deliveries)
}

func named(b []byte) interval {
	all := emptyInterval
	for {
		first, rest := between(b, `first":`, `,"last":`)
		if first == nil {
			return all
		}
		all, b = all.union(interval{number(first), number(rest)}), rest
	}
}

// number reads the offset at the start of b. Large ones are in quotes. A negative one counts as 0.
func number(b []byte) (n int64) {
	for _, c := range bytes.TrimPrefix(b, []byte(`"`)) {
		if c < '0' || c > '9' {
			break
		}
		n = n*10 + int64(c-'0')
	}
	return n
}

// Mentions returns the target of a line that names an offset.
func Mentions(text []byte, offset int64) (t Target, ok bool) {
	l := split(text)
	if all := named(l.rest); offset < all.low || offset > all.high {
		return t, false
	}
	return l.parseTarget()
}

func (l *line) parseTarget() (t Target, ok bool) {
	err := json.Unmarshal(slices.Concat([]byte("{"), l.target, []byte("}")), &t)
	return t, err == nil
}

// ConcernsAll reports whether a line is about the log itself, and may matter for any record.
func ConcernsAll(text []byte) bool {
	if !bytes.HasPrefix(text, []byte(controlPrefix)) {
		return false
	}
	kind := string(split(text).control)
	return kind == "start" || kind == "stop" || kind == "gap" || kind == "missed"
}

// HighestCount returns the highest delivery count in a line, with its group. It returns 0 for counts that are too low to
// say anything about a delivery limit.
func HighestCount(text []byte) (group string, count int) {
	const lowestLimit = 2
	l := split(text)
	for rest, more := l.rest, true; more; {
		_, rest, more = bytes.Cut(rest, []byte(`"count":`))
		count = max(count, int(number(rest)))
	}
	if count > lowestLimit {
		if t, ok := l.parseTarget(); ok {
			return t.Group, count
		}
	}
	return "", 0
}
