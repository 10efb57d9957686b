package dlq

import (
	"errors"
	"fmt"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/term"
	"github.com/ackproxy/ackproxy/internal/kafka/serde"
	"github.com/ackproxy/ackproxy/internal/util/english"
	"github.com/ackproxy/ackproxy/policy/dlq/redrive"
)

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

	remedy := "other filters, such as topic= or newer=, can leave " + english.OneOrMany(count, "it", "them") + " out"
	if errors.Is(undecodable.Cause, serde.ErrNoRegistry) {
		remedy = "add --schema-registry URL"
	}
	return fmt.Errorf("the filter could not check %s, because %s cannot be decoded: %s (%s)",
		english.Count(count, "dead letter"), english.OneOrMany(count, "its value", "their values"),
		term.Visible(undecodable.Cause.Error()), remedy)
}
