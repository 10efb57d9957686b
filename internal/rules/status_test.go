package rules

import (
	"fmt"
	"slices"
	"testing"
)

func TestStatusNamesTheGroupsThatARulePauses(t *testing.T) {
	t.Parallel()
	const config = `rules:
- {name: whole, match: {group: billing, type: fetch}, do: {pause: true}, until: 2999-01-01T00:00:00Z}
- {name: member, match: {group: labels, type: fetch, client_id: pod-a}, do: {pause: true}}
- {name: dry, match: {group: mail, type: fetch}, do: {pause: true}, dry_run: true}
- {name: small, match: {group: shipping, type: fetch}, do: {max_records: 1}}`

	var got []string
	for _, rule := range newRig(t, config, Options{}).rules.Status().InForce {
		if rule.PausesGroups {
			got = append(got, fmt.Sprintf("%s %v %d", rule.Name, rule.Groups, rule.Until.Year()))
		}
	}
	if want := []string{"whole [billing] 2999"}; !slices.Equal(got, want) {
		t.Errorf("got the pauses %q, want %q", got, want)
	}
}
