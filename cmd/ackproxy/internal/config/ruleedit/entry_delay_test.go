package ruleedit

import (
	"strings"
	"testing"
)

func TestNewRuleWithADelayThatWouldBeCut(t *testing.T) {
	_, err := ParseEntry("{name: slow, match: {type: release}, do: {delay: 20m}}")
	if err == nil || !strings.Contains(err.Error(), "no delay is longer") {
		t.Errorf("delay of 20m: got %v, want a refusal", err)
	}
	if _, err := ParseEntry("{name: slow, match: {type: release}, do: {delay: 4s, double: true}}"); err != nil {
		t.Errorf("delay of 4s: got %v, want no error", err)
	}
}
