package deploy

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"testing"
)

// scalingCases has two replicas of "ackproxy live", and a pause from the minute 2 to the minute 4.
const scalingCases = `
tests:
  - interval: 1m
    input_series:
      - {series: 'ackproxy_fleet_share_lag_records{group="billing", topic="orders", partition="0", instance="a"}', values: 700x10}
      - {series: 'ackproxy_fleet_share_lag_records{group="billing", topic="orders", partition="0", instance="b"}', values: 700x10}
      - {series: 'ackproxy_fleet_held_back{group="billing", instance="a"}', values: _ _ 1 1 1 stale}
      - {series: 'ackproxy_fleet_held_back{group="mail", instance="a"}', values: 1x10}
    promql_expr_test:
      - {expr: %[1]q, eval_time: 1m, exp_samples: [{labels: "{}", value: 700}]}
      - {expr: %[1]q, eval_time: 3m, exp_samples: []}
      - {expr: %[1]q, eval_time: 5m, exp_samples: []}
      - {expr: %[1]q, eval_time: 7m, exp_samples: [{labels: "{}", value: 700}]}
`

func TestScalingQueryHasNoResultUnderAPause(t *testing.T) {
	t.Parallel()
	page, err := os.ReadFile("../docs/alerts.md")
	if err != nil {
		t.Fatal(err)
	}
	query := regexp.MustCompile(`(?s)query: \|\n(.*?)\n +threshold`).FindSubmatch(page)
	if query == nil {
		t.Fatal("docs/alerts.md has no query for KEDA")
	}
	file := filepath.Join(t.TempDir(), "cases.yaml")
	if err := os.WriteFile(file, fmt.Appendf(nil, scalingCases, query[1]), 0o600); err != nil {
		t.Fatal(err)
	}
	promtool(t, "test", "rules", file)
}
