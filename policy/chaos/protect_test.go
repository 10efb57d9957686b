package chaos

import (
	"fmt"
	"strings"
	"testing"
)

func TestProtectionIsNoRegularExpression(t *testing.T) {
	t.Parallel()
	for item, wantRefusal := range map[string]bool{
		"group:payments-.*": true, `group:^billing-\d+$`: true, "topic:orders$": true, "principal:User:.*": true,
		"group:pay.*": false, "group:com.acme.Worker$": false, "principal:User:auth0|1": false,
	} {
		kind, name, _ := strings.Cut(item, ":")
		_, flagErr := ParseProtect([]string{item})
		_, found := ParseWithPlaces(fmt.Appendf(nil, "{protect: {%ss: %q}, rules: [{name: a, do: {error: 121}}]}", kind, name))
		if (flagErr != nil) != wantRefusal || (found.Err() != nil) != wantRefusal {
			t.Errorf("%s: got %v as a flag and %v in a file, want a refusal: %v", item, flagErr, found.Err(), wantRefusal)
		}
	}
}
