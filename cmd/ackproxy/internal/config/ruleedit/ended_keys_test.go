package ruleedit

import (
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/ackproxy/ackproxy/internal/rules"
	"github.com/ackproxy/ackproxy/internal/settings"
)

func TestEndedRuleKeepsEachKeyOfItsMatch(t *testing.T) {
	t.Parallel()
	checked := map[string]bool{}
	for _, field := range settings.Keys(rules.Match{}) {
		key, _, _ := strings.Cut(field.Name, ".")
		if slices.Contains([]string{"type", "group", "acknowledgements", "everything"}, key) { // the last two have no effect
			continue
		}

		for _, value := range []string{"{tenant: one}", "10.0.0.1", "ShareFetch", "3", "3s", "true"} {
			entry, err := ParseEntry("{name: a, match: {type: fetch, group: g, " + key + ": " + value + "}, do: {pause: true}}")
			if err != nil {
				continue
			}
			checked[key] = true
			ended, err := WithEnded(nil, []*rules.Rule{&entry.Rule})
			if err != nil || !reflect.DeepEqual(ended.Rules[0].Match, entry.Match) {
				t.Errorf("formatEndedRule omits %s, so one member's ended pause becomes the whole group's (%v)", key, err)
			}
		}
	}
	if !checked["member"] || !checked["source"] {
		t.Errorf("checked %v, want member and source among them", checked)
	}
}
