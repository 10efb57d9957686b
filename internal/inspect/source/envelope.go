package source

import (
	"bytes"
	"encoding/json"
	"strconv"

	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// messageFields are the fields in which collectors put a whole line, or a list of their own records. No other field is
// read, and no part of a field: a client can get its own text into the logs of other programs.
var messageFields = []string{
	"log", "log_processed", // Docker, Fluentd, Fluent Bit
	"MESSAGE",                              // journald
	"message", "@message", "msg", "events", // Vector, Logstash, Filebeat, CloudWatch
	"textPayload", "jsonPayload", // Google Cloud
	"line",            // Loki
	"hits", "_source", // Elasticsearch
	"result", "_raw", "event", // Splunk
	"resourceLogs", "scopeLogs", "logRecords", "body", "Body", "stringValue", // OpenTelemetry
}

// maxEnvelopeDepth limits the objects, lists and strings around a line. Each level is parsed again.
const maxEnvelopeDepth = 12

// parseObjectFields returns the fields of a JSON object, or nil if it is not valid. Of two values for a key, it keeps
// an object: collectors add their own "time" and "stream".
func parseObjectFields(object []byte) map[string]json.RawMessage {
	all := map[string]json.RawMessage{}
	d := json.NewDecoder(bytes.NewReader(object))
	_, err := d.Token()
	for err == nil && d.More() {
		var value json.RawMessage
		token, _ := d.Token()
		key, ok := token.(string)
		if !ok || d.Decode(&value) != nil {
			return nil
		}
		if all[key] == nil || value[0] == '{' {
			all[key] = value
		}
	}

	_, err = d.Token()
	if err != nil || int(d.InputOffset()) != len(object) {
		return nil
	}
	return all
}

// appendEventsFromValue appends the audit events that a JSON value is or wraps, and counts those that it cannot read.
func (u *unwrapper) appendEventsFromValue(dst, value []byte, nestingDepth int) []byte {
	value = bytes.TrimSpace(value)
	before := u.eventCount + u.unreadable
	var text string
	var raw []byte
	var items []json.RawMessage

	switch {
	case len(value) == 0 || nestingDepth > maxEnvelopeDepth:
	case looksLikeOriginalEvent(value) && json.Valid(value):
		return u.appendEvent(dst, value)
	case value[0] == '{':
		dst = u.appendEventsFromObject(dst, value, nestingDepth)
	case value[0] == '"' && json.Unmarshal(value, &text) == nil:
		dst = u.appendEventsFromValue(dst, []byte(text), nestingDepth+1)
	case value[0] == '[' && json.Unmarshal(value, &raw) == nil: // journald writes unusual text as numbers
		dst = u.appendEventsFromValue(dst, raw, nestingDepth+1)
	case value[0] == '[' && bytes.IndexByte(value, '{') > 0 && json.Unmarshal(value, &items) == nil:
		for _, item := range items {
			dst = u.appendEventsFromValue(dst, item, nestingDepth+1)
		}
	}

	if u.eventCount+u.unreadable == before {
		u.countEventsInSkippedText(value, u.objectStartLine)
	}
	return dst
}

// appendEventsFromObject reads an object: a collector's record, or an audit event that a pipeline has written again.
func (u *unwrapper) appendEventsFromObject(dst, object []byte, nestingDepth int) []byte {
	fields := parseObjectFields(object)
	before := u.eventCount

	// a collector may add a level and a time to it
	isEnvelope := fields["ackproxy"] != nil || fields["ackproxy.type"] != nil
	// the program's own log, which repeats what plugins print
	if fields["level"] != nil && fields["time"] != nil && !isEnvelope {
		delete(fields, "message")
	}

	if string(fields["MESSAGE"]) == "null" {
		if u.unreadable == 0 {
			u.warnf("journalctl has left out a long message: run it with --all")
		}
		u.addUnreadable(1, u.objectStartLine)
	}

	for _, field := range messageFields {
		if m := fields[field]; m != nil {
			dst = u.appendEventsFromValue(dst, m, nestingDepth+1)
			if u.eventCount > before {
				return dst
			}
		}
	}

	switch version, _ := strconv.Atoi(string(bytes.TrimSuffix(fields["v"], []byte(".0")))); {
	case fields["type"] == nil:
	case version > event.Version:
		u.eventCount++
		if !u.warnedNewer {
			u.warnedNewer = true
			u.warnf("events of the newer version %d are skipped: this ackproxy reads version %d, so use a newer one",
				version, event.Version)
		}
	case version == event.Version && (bytes.HasPrefix(object, lineStart) || eventTypePattern.Match(object)):
		if u.exact {
			var line bytes.Buffer
			_ = json.Compact(&line, object) // parseObjectFields has found it valid
			return u.appendEvent(dst, line.Bytes())
		}
		if line := restoreCanonicalEvent(object, fields); line != nil {
			return u.appendEvent(dst, line)
		}
	}

	return dst
}
