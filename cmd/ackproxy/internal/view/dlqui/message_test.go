package dlqui

import (
	"testing"

	"github.com/ackproxy/ackproxy/policy/dlq/letter"
)

func TestKafkasMessagesArePlain(t *testing.T) {
	for message, want := range map[string]string{
		letter.MessageRejected:                     "Rejected by the worker",
		letter.MessageAtLimit:                      "Failed in every attempt",
		letter.MessageAtLimit + " The lock ended.": "Failed in every attempt. The lock ended.",
		"the card has expired":                     "the card has expired",
	} {
		if got := describeMessage(message); got != want {
			t.Errorf("%q: got %q, want %q", message, got, want)
		}
	}
}
