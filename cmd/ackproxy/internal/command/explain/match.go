package explain

import (
	"bytes"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli"
)

// traceID finds the id in a W3C traceparent, or alone.
var traceID = regexp.MustCompile(`(?i)^(?:[0-9a-f]{2}-)?([0-9a-f]{32})(?:-[0-9a-f]{16}-[0-9a-f]{2}(?:-.*)?)?$`)

// condition is one thing that a record must have.
type condition func(*kgo.Record) bool

// conditions returns what the flags ask for, or nil if the record is named by its offset.
func (s *search) conditions(cmd *cobra.Command) (all []condition, err error) {
	if cmd.Flags().Changed("key") {
		all = append(all, func(r *kgo.Record) bool { return r.Key != nil && string(r.Key) == s.key })
	}
	if cmd.Flags().Changed("trace") {
		id := traceID.FindSubmatch([]byte(strings.TrimSpace(s.trace)))
		if id == nil {
			return nil, cli.Misused("--trace: write the 32 hex digits of a trace id, or a whole traceparent")
		}
		all = append(all, hasHeader(func(h kgo.RecordHeader) bool {
			_, rest, _ := bytes.Cut(h.Value, []byte("-"))
			return strings.EqualFold(h.Key, "traceparent") && len(rest) > 32 && bytes.EqualFold(rest[:32], id[1])
		}))
	}
	for _, header := range s.headers {
		name, value, ok := strings.Cut(header, "=")
		if !ok || name == "" {
			return nil, cli.Misused("--header: write NAME=VALUE")
		}
		all = append(all, hasHeader(func(h kgo.RecordHeader) bool { return h.Key == name && string(h.Value) == value }))
	}
	for _, flag := range []string{"since", "max", "upstream", "source"} {
		if all == nil && cmd.Flags().Changed(flag) {
			return nil, cli.Misused("--%s needs --key, --trace or --header", flag)
		}
	}
	return all, nil
}

func hasHeader(matches func(kgo.RecordHeader) bool) condition {
	return func(r *kgo.Record) bool { return slices.ContainsFunc(r.Headers, matches) }
}
