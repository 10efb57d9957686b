package audit

import "fmt"

// ParseSink reads "stdout", "file:PATH" or "none".
//
// Deprecated: Use [Sink.UnmarshalText].
func ParseSink(s string) (Sink, error) {
	var sink Sink
	if err := sink.UnmarshalText([]byte(s)); err != nil {
		return Sink{}, fmt.Errorf("audit sink %q: %w", s, err)
	}
	return sink, nil
}
