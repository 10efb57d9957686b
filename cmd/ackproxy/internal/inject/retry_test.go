package inject

import (
	"os"
	"strings"
	"testing"
)

func TestSidecarsRunNoScheduler(t *testing.T) {
	text, err := os.ReadFile("testdata/values/retry.yaml")
	if err != nil {
		t.Fatal(err)
	}
	values, err := ReadValues(File{Name: "retry.yaml", Text: text})
	if err != nil {
		t.Fatal(err)
	}

	got := stringField(lastOrNil(filterByName(values.container["env"], "ACKPROXY_EXTRA_POLICY")), "value")
	if strings.Count(got, `"scheduler":false`) != 2 || !strings.Contains(got, `"retry":false`) {
		t.Errorf("got the policy %s, want scheduler: false for the policy and its rule, and one rule without retry", got)
	}
}
