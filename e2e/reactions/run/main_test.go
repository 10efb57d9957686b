package main

import (
	"strings"
	"testing"

	"github.com/ackproxy/ackproxy/e2e/client"
	"github.com/ackproxy/ackproxy/e2e/reactions"
	"github.com/ackproxy/ackproxy/policy/chaos"
)

// An error has two rows for one place only if the phases differ, and then each row names its phase.
func TestRowsNameDifferentPhases(t *testing.T) {
	table := reactions.Table{}
	for _, c := range chaos.Codes() {
		differs := c.API == chaos.ShareAcknowledge && c.Name == "COORDINATOR_NOT_AVAILABLE" && c.Phase == chaos.OnResponse
		table[c] = map[client.Kind]reactions.Reaction{client.Kgo: {Again: differs}}
	}
	text := markdown("4.4.0", table)
	for _, phase := range []string{"request", "response"} {
		if strings.Count(text, "`phase: "+phase+"`") != 1 || !strings.Contains(text, "`COORDINATOR_NOT_AVAILABLE` with `phase: "+phase+"`") {
			t.Errorf("the phase %s is not named once:\n%s", phase, text)
		}
	}
}
