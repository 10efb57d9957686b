package source

import (
	"bytes"
	"encoding/json"
	"fmt"
	"regexp"

	"github.com/ackproxy/ackproxy/internal/auditformat/auditline"
	"github.com/ackproxy/ackproxy/internal/auditformat/envelope"
	"github.com/ackproxy/ackproxy/internal/util/english"
	"github.com/ackproxy/ackproxy/internal/util/files"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

var (
	linePrefix    = []byte(event.Prefix)
	lineStart     = []byte(auditline.Start)
	envelopeStart = []byte(envelope.Start)
	objectStart   = regexp.MustCompile(`\{\s*("|$)`)
	// eventTypePattern matches the type of an audit event, however it is quoted. It is used to count lines, never to
	// read them.
	eventTypePattern = regexp.MustCompile(
		`type[\\"']*\s*(:|=>?)\s*[\\"']*(share\.|audit\.control|policy\.action|admin\.request)`)
	// envelopeTypePattern matches the place where an envelope repeats that type.
	envelopeTypePattern = regexp.MustCompile(`ackproxy[\\"]*:\{[\\"]*type`)
	// truncatedEventPattern matches a line that is cut off before its type.
	truncatedEventPattern = regexp.MustCompile(
		`^\{\s*"(v"\s*:\s*1(\s*,[^}]*)?$|(ack|actor|control)"\s*:\s*\{\s*"(asked|address|kind)")`)
)

// unwrapper finds the audit events in one input, and gives them the form in which ackproxy writes them. It cuts the
// input into JSON objects, which may follow a prefix, stand in an array, or span lines.
type unwrapper struct {
	warn             Warn // may be nil
	warnedNewer      bool
	warnedCompressed bool
	exact            bool // for verification: only wrapping and spacing are removed

	lineNumber           int // number of the current line
	eventCount           int // audit events so far
	abandoned            int // objects that had no end
	unreadable, reported int

	inLine   bool // the current line has begun with appendEventsFromPartialLine
	skipping bool // the rest of the current line is not JSON

	object                  []byte // an object that has begun
	objectStartLine, indent int    // its first line, and the column where it begins; -1 if it must end in that line
	depth                   int
	inString, escaped       bool
}

// appendEventsFromLine takes a line of input without its line end. It appends the audit events that end there, each
// with a newline.
func (u *unwrapper) appendEventsFromLine(dst, line []byte) []byte {
	if !u.inLine {
		line = trimLeadingZeroBytes(line)
	}
	if at := bytes.IndexByte(line, '{'); at >= 0 && !u.inLine && u.depth == 0 {
		if original := envelope.Original(line[at:]); looksLikeOriginalEvent(original) {
			u.lineNumber++
			return u.appendEvent(dst, original)
		}
	}

	for !u.inLine {
		next := indexOfSecondEvent(line)
		if next == 0 {
			break
		}
		dst = u.appendEventsFromLine(dst, line[:next])
		line = line[next:]
		u.lineNumber--
	}

	dst = u.appendEventsFromPartialLine(dst, line)
	u.inLine = false
	u.skipping = false

	if u.inString || u.indent < 0 {
		u.discardPartialObject()
	}
	return dst
}

// indexOfSecondEvent returns where a second event begins in a line, or 0. After a crash, the next process continues a
// line that is cut off. Each of the two can have either format.
func indexOfSecondEvent(line []byte) int {
	if len(line) == 0 {
		return 0
	}

	next := 1 + bytes.Index(line[1:], lineStart)
	if wrapped := 1 + bytes.Index(line[1:], envelopeStart); wrapped > 0 && (next == 0 || wrapped < next) {
		next = wrapped
	}
	if next == 0 || bytes.HasPrefix(line, linePrefix) {
		return next
	}

	beginsEnvelope := bytes.HasPrefix(envelopeStart, line[:min(next, len(envelopeStart))])
	if beginsEnvelope && !json.Valid(bytes.TrimRight(line, ",] ")) { // a collector's record can begin alike
		return next
	}
	return 0
}

// appendEventsFromPartialLine is like appendEventsFromLine, for a part of a line whose end is still to come.
func (u *unwrapper) appendEventsFromPartialLine(dst, part []byte) []byte {
	if !u.inLine {
		rest := trimLeadingZeroBytes(part)
		if len(rest) == 0 && len(part) > 0 {
			return dst
		}
		part = u.beginLineAndStripPrefix(rest)
	}

	if u.skipping {
		u.countEventsInSkippedText(part, u.lineNumber)
		return dst
	}
	return u.scanJSONObjects(dst, part)
}

// trimLeadingZeroBytes removes the zero bytes in front of a line. copytruncate leaves them if the writer does not
// append.
func trimLeadingZeroBytes(line []byte) []byte { return bytes.TrimLeft(line, "\x00") }

// beginLineAndStripPrefix returns a line without what other programs have put in front, such as a time or the name of a
// pod.
func (u *unwrapper) beginLineAndStripPrefix(line []byte) []byte {
	u.inLine = true
	u.lineNumber++
	if !u.warnedCompressed && startsWithCompressionMagic(line) {
		u.warnedCompressed = true
		u.warnf("line %d begins compressed data, which is not read: the result may lack events; name the files, or unpack them before you join them",
			u.lineNumber)
	}

	rest := bytes.TrimLeft(line, " \t")
	continuesObject := len(rest) == 0 || len(line)-len(rest) > u.indent || bytes.ContainsAny(rest[:1], `"}]`)
	if u.depth > 0 && continuesObject {
		return rest
	}

	u.discardPartialObject()
	at := objectStart.FindIndex(line)
	u.skipping = at == nil
	if u.skipping {
		return line
	}

	u.indent = len(line) - len(rest)
	if len(bytes.Trim(line[:at[0]], " \t[,\ufeff")) > 0 {
		u.indent = -1
		u.countEventsInSkippedText(line[:at[0]], u.lineNumber)
	}
	return line[at[0]:]
}

// scanJSONObjects follows braces and strings, and reads each object that ends in text.
func (u *unwrapper) scanJSONObjects(dst, text []byte) []byte {
	start := 0
	for i, c := range text {
		switch {
		case u.escaped:
			u.escaped = false
		case u.inString:
			u.escaped = c == '\\'
			u.inString = c != '"'
		case c == '{':
			u.depth++
			if u.depth == 1 {
				start = i
				u.objectStartLine = u.lineNumber
			}
		case u.depth == 0:
		case c == '"':
			u.inString = true
		case c == '}':
			u.depth--
			if u.depth == 0 {
				u.object = append(u.object, text[start:i+1]...)
				dst = u.appendEventsFromValue(dst, u.object, 0)
				u.object = u.object[:0]
			}
		}
	}

	if u.depth > 0 {
		u.object = append(u.object, text[start:]...)
	}
	if len(u.object) > files.MaxSize {
		u.warnf("line %d: a JSON object is larger than %d MiB: write one event per line, as jq -c does",
			u.objectStartLine, files.MaxSize>>20)
		u.discardPartialObject()
		u.skipping = true
	}
	return dst
}

func (u *unwrapper) appendEvent(dst, line []byte) []byte {
	u.eventCount++
	return append(append(dst, line...), '\n')
}

// discardPartialObject drops the object that has begun, if there is one.
func (u *unwrapper) discardPartialObject() {
	if u.depth == 0 {
		return
	}
	u.abandoned++
	u.countEventsInSkippedText(u.object, u.objectStartLine)
	u.object = u.object[:0]
	u.depth = 0
	u.inString = false
	u.escaped = false
}

// countEventsInSkippedText counts the audit events in a text that cannot be read.
func (u *unwrapper) countEventsInSkippedText(text []byte, line int) {
	if n := len(eventTypePattern.FindAllIndex(text, -1)); n > 0 || truncatedEventPattern.Match(text) {
		n -= len(envelopeTypePattern.FindAllIndex(text, -1))
		u.addUnreadable(max(1, n), line)
	}
}

// addUnreadable reports the first unreadable line at once, and the total whenever it has grown tenfold: a pipe may
// never end.
func (u *unwrapper) addUnreadable(n, line int) {
	if u.unreadable == 0 {
		u.warnf("line %d looks like an audit event, but is cut off or cannot be read: the result may lack events", line)
		u.reported = 1
	}
	u.unreadable += n
	if u.unreadable >= 10*u.reported {
		u.warnOfUnreadableTotal()
	}
}

func (u *unwrapper) warnOfUnreadableTotal() {
	if u.unreadable > u.reported {
		u.reported = u.unreadable
		u.warnf("%s cannot be read; if a collector has wrapped them, extract them with jq -c or jq -r",
			english.Count(u.unreadable, "audit event"))
	}
}

func (u *unwrapper) warnf(format string, args ...any) {
	if u.warn != nil {
		u.warn(fmt.Sprintf(format, args...))
	}
}
