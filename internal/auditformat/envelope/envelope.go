// Package envelope is the format of audit events for a search index that other applications share. Such an index gives
// each field name one type, and refuses documents that differ. So an envelope has only two fields: "message" has the
// original event as text, and "ackproxy" has the search fields. docs/reference/log-shippers.md describes them. Start
// with Append.
package envelope

import (
	"bytes"
	"encoding/json"
	"fmt"
)

const (
	// Start is how the envelope of every event of the current version begins.
	Start = beforeMessage + `{\"v\":1,\"type\":\"`
	// MaxSize limits an envelope, including its line end. Container runtimes split longer lines.
	MaxSize = 16 << 10

	beforeMessage = `{"message":"`
	beforeFields  = `","ackproxy":`
	envelopeEnd   = "}\n"
)

// Append appends the envelope of one audit event, and a line end. It shortens the search fields to fit MaxSize, but
// never the event.
func Append(dst, line []byte) []byte {
	line = bytes.TrimSuffix(line, []byte("\n"))
	start := len(dst)
	dst = append(dst, beforeMessage...)
	dst = appendJSONEscaped(dst, line)
	dst = append(dst, beforeFields...)
	maxBytes := MaxSize - (len(dst) - start) - len(envelopeEnd)
	dst = append(dst, extractSearchFields(line).encodeWithinSize(maxBytes)...)
	return append(dst, envelopeEnd...)
}

// appendJSONEscaped escapes only what JSON requires. encoding/json also replaces other characters, with up to six bytes
// each.
func appendJSONEscaped(dst, text []byte) []byte {
	for _, c := range text {
		switch {
		case c == '"' || c == '\\':
			dst = append(dst, '\\', c)
		case c < ' ':
			dst = fmt.Appendf(dst, `\u%04x`, c)
		default:
			dst = append(dst, c)
		}
	}
	return dst
}

// Unwrap returns the event in an envelope as Append writes it, without a line end. If isComplete is false, the text is
// cut off or was rewritten, and line has the beginning that could be read. line is nil if the text does not begin with
// Start.
func Unwrap(text []byte) (line []byte, isComplete bool) {
	if !bytes.HasPrefix(text, []byte(Start)) {
		return nil, false
	}

	line = make([]byte, 0, len(text))
	i := len(beforeMessage)
	for ; i < len(text) && text[i] != '"'; i++ {
		if text[i] == '\\' {
			i++
			if i == len(text) || (text[i] != '"' && text[i] != '\\') {
				return line, false
			}
		}
		line = append(line, text[i])
	}

	fields, hasFields := bytes.CutPrefix(text[i:], []byte(beforeFields))
	fields, hasEnd := bytes.CutSuffix(bytes.TrimSpace(fields), []byte("}"))
	return line, hasFields && hasEnd && json.Valid(fields)
}

// Original returns the event in a whole envelope, without a line end. It returns any other text as it is.
func Original(text []byte) []byte {
	if line, isComplete := Unwrap(text); isComplete {
		return line
	}
	return text
}
