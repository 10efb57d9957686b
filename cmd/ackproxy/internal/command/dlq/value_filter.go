package dlq

import (
	"errors"
	"fmt"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/term"
	"github.com/ackproxy/ackproxy/internal/kafka/serde"
	"github.com/ackproxy/ackproxy/internal/util/english"
	"github.com/ackproxy/ackproxy/policy/dlq/redrive"
)

var errUnchecked = errors.New("the filter could not check")

// checkValuesDecoded fails if a filter could not check some values. withClosed is for a command that closed dead letters
// concern too.
func checkValuesDecoded(filter redrive.Filter, withClosed bool) error {
	undecodable := filter.Undecodable()
	count := undecodable.NotClosed
	if withClosed {
		count = undecodable.Records
	}
	if count == 0 {
		return nil
	}

	first := undecodable.First
	remedy := fmt.Sprintf("another filter, such as offset!=%d or state=open, can leave it out", first.Offset)
	if errors.Is(undecodable.Cause, serde.ErrNoRegistry) {
		remedy = "add --schema-registry URL"
	}
	return fmt.Errorf("%w %s, because %s cannot be decoded. For the record %s, %s (%s)", errUnchecked,
		english.Count(count, "dead letter"), english.OneOrMany(count, "its value", "their values"),
		formatSourceRecord(first.Topic, first.Partition, first.Offset), term.Visible(undecodable.Cause.Error()), remedy)
}
