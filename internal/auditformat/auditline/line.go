// Package auditline reads fields of an audit event directly from its line of JSON, which is many times faster than
// event.Parse. It is the only package that knows where a line has its fields. Start with Scan and Line.
//
// A line must be compact and begin as ackproxy begins it, with v, type, id, stream and time. HasCanonicalPrefix checks
// that. The other fields may come in any order. They are found by their keys, which no text of a client can imitate,
// because JSON escapes quotes.
package auditline

import (
	"bytes"
	"encoding/json"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/ackproxy/ackproxy/policy/audit/event"
)

const (
	// Start is how every line of the current version begins.
	Start = event.Prefix + `"type":"`

	// maxLineBytes is far above the length of any line that ackproxy writes.
	maxLineBytes = 64 << 10
	// An event id is a ULID, which begins with the milliseconds of its time.
	idLength     = 26
	idTimeLength = 10
	idDigits     = "0123456789ABCDEFGHJKMNPQRSTVWXYZ"
)

// Kind says whether a text is an audit event.
type Kind int

// The kinds of text.
const (
	Current Kind = iota // a line that this release reads
	Newer               // a line of a later release
	Foreign             // anything else
)

// Line is a scanned line. Its slices point into the text. Fields that were not found are zero.
type Line struct {
	Version  int64
	Type     []byte
	ID       []byte
	Stream   []byte // the content of the JSON string
	Seq      uint64
	Numbered bool // the line has a stream and a number
	Control  bool // its type is audit.control

	rest []byte // what follows the fields above
}

// Scan reads the start of a text as far as it has the form of an audit event. The text may be cut off.
func Scan(text []byte) (l Line) {
	rest, ok := cutPrefix(text, `{"v":`)
	if !ok {
		return l
	}

	l.Version, rest, _ = parseLeadingInt(rest)
	l.Type, rest = cutStringAfterPrefix(rest, `,"type":"`)
	if l.Type == nil {
		return l
	}

	l.Control = string(l.Type) == event.TypeControl
	l.ID, rest = cutStringAfterPrefix(rest, `,"id":"`)
	l.Stream, rest = cutStringAfterPrefix(rest, `,"stream":{"id":"`)
	l.rest = rest

	rest, ok = cutPrefix(rest, `,"seq":`)
	if !ok || len(l.Stream) == 0 {
		return l
	}

	seq, rest, ok := parseLeadingInt(rest)
	isSeqComplete := len(rest) > 0 && (rest[0] == '}' || rest[0] == ',')
	if ok && seq >= 0 && isSeqComplete {
		l.Seq = uint64(seq)
		l.Numbered = true
		l.rest = rest
	}
	return l
}

// Read scans a text without a line end, and says whether it is a whole audit event. It does not check for valid JSON.
func Read(text []byte) (Line, Kind) {
	l := Scan(text)
	switch {
	case l.Version > event.Version:
		return l, Newer
	case l.Version != event.Version || l.Seq == 0:
		return l, Foreign
	case len(text) > maxLineBytes || text[len(text)-1] != '}' || bytes.IndexByte(text, '\n') >= 0:
		return l, Foreign
	}
	return l, Current
}

// HasCanonicalPrefix reports whether a text begins as ackproxy writes it, with a time in UTC. Other audit lines must be
// written again before they can be scanned.
func HasCanonicalPrefix(text []byte) bool {
	l := Scan(text)
	hasHeader := l.Version == event.Version && len(l.ID) == idLength && l.Numbered
	if !hasHeader || bytes.Contains(l.Stream, []byte(`\/`)) {
		return false
	}
	at := l.rawEventTime()
	if len(at) < len(time.DateTime) || at[len(time.DateOnly)] != 'T' || at[len(at)-1] != 'Z' {
		return false
	}
	return text[len(text)-1] == '}' && bytes.IndexByte(text, '\n') < 0
}

// IsRecovered reports whether a run has written a line for an earlier one, which was killed. No string can hold the
// name of the field, because its quotes would be escaped.
func IsRecovered(text []byte) bool { return bytes.Contains(text, []byte(`,"recovered_from":"`)) }

// StreamID returns the id of the stream.
func (l Line) StreamID() string { return Unquote(l.Stream) }

// Unquote decodes the content of a JSON string. It returns other text as it is.
func Unquote(content []byte) (text string) {
	if bytes.IndexByte(content, '\\') < 0 && utf8.Valid(content) {
		return string(content)
	}
	if json.Unmarshal(slices.Concat([]byte(`"`), content, []byte(`"`)), &text) != nil {
		return string(content)
	}
	return text
}

// IDTime returns the time in an event id. It is not before the event, and never goes back within a stream.
func IDTime(id []byte) (at time.Time, ok bool) {
	if len(id) < idTimeLength {
		return at, false
	}

	millis := int64(0)
	for _, c := range id[:idTimeLength] {
		digit := strings.IndexByte(idDigits, c)
		if digit < 0 {
			return at, false
		}
		millis = millis<<5 | int64(digit)
	}
	return time.UnixMilli(millis), true
}

// Time returns when the event happened, as event.Event.At does.
func (l *Line) Time() (at time.Time, ok bool) {
	err := at.UnmarshalText(l.rawEventTime())
	return at, err == nil
}

// Written returns an upper bound for the time of this event, and of all earlier events of its stream.
func (l *Line) Written() (at time.Time, ok bool) {
	at, ok = l.Time()
	numbered, valid := IDTime(l.ID)
	if valid && numbered.After(at) {
		at = numbered
	}
	return at, ok && l.Numbered
}

// rawEventTime returns the first field of "time", if it is the time of the event or of its request.
func (l *Line) rawEventTime() []byte {
	endOfStream := bytes.IndexByte(l.rest, '}')
	times, ok := cutPrefix(l.rest[endOfStream+1:], `,"time":{`)
	if !ok {
		return nil
	}
	text, _ := cutStringAfterPrefix(times, `"request":"`)
	if text == nil {
		text, _ = cutStringAfterPrefix(times, `"event":"`)
	}
	return text
}

// ControlKind returns control.kind, or nil if the line is no control event.
func (l *Line) ControlKind() []byte {
	if !l.Control {
		return nil
	}
	return stripQuotes(objectFieldValue(findArrayOrObjectByKey(l.rest, `"control":`, '{'), "kind"))
}
