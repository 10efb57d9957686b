package explain

import (
	"regexp"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"
)

// traceID has 32 hex digits in lower case. An id of 64 bits begins with zeros.
type traceID string

// traceFormat finds the id at the start of a traceparent (W3C), b3 (Zipkin) or uber-trace-id (Jaeger), or alone. Jaeger
// leaves out zeros at the start. Spring's header mapper may write a text as JSON, with quotes.
var traceFormat = regexp.MustCompile(`(?i)^"?(?:[0-9a-f]{2}-)?([0-9a-f]{12,32})(?:"?$|-[0-9a-f]{16}|:|%3a)`)

func parseTraceID(text string) (id traceID, ok bool) {
	found := traceFormat.FindStringSubmatch(strings.TrimSpace(text))
	if found == nil {
		return "", false
	}
	return traceID(strings.Repeat("0", 32-len(found[1])) + strings.ToLower(found[1])), true
}

// traceHeaders has the names of the headers with a trace id. Bridges from JMS write underscores for dashes.
var traceHeaders = []string{"traceparent", "b3", "X-B3-TraceId", "X_B3_TraceId", "uber-trace-id"}

// matchesHeader reports whether a header has the id. A service that knows only 64 bits passes on the lower half of an
// id.
func (id traceID) matchesHeader(h kgo.RecordHeader) bool {
	const zeros = "0000000000000000"
	for _, name := range traceHeaders {
		if strings.EqualFold(h.Key, name) {
			other, ok := parseTraceID(string(h.Value))
			if !ok || other[16:] != id[16:] {
				return false
			}
			return other[:16] == id[:16] || other[:16] == zeros || id[:16] == zeros
		}
	}
	return false
}
