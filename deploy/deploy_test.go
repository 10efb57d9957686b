// Package deploy tests the dashboards and alerts with promtool. A test in cmd/ackproxy checks that the metrics in them exist.
package deploy

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"sigs.k8s.io/yaml"

	"github.com/ackproxy/ackproxy/internal/testkit/testenv"
)

func promtool(t *testing.T, args ...string) {
	t.Helper()
	testenv.Needs(t, "promtool")
	if _, err := exec.LookPath("promtool"); err != nil {
		t.Fatal("promtool is not installed: install prometheus (Debian: apt-get install prometheus)")
	}
	if out, err := exec.CommandContext(t.Context(), "promtool", args...).CombinedOutput(); err != nil {
		t.Errorf("promtool %q: %v\n%s", args, err, out)
	}
}

func read(t *testing.T, file string, to any) {
	t.Helper()
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	if err := yaml.Unmarshal(text, to); err != nil { // which reads JSON as well
		t.Fatalf("%s: %v", file, err)
	}
}

// TestAlerts runs the tests of the alerts. Each alert needs a test that fires it and one that does not, an action, and a link to its section in
// docs/alerts.md.
func TestAlerts(t *testing.T) {
	promtool(t, "test", "rules", "prometheus/rules_test.yaml")
	var rules struct {
		Groups []struct {
			Rules []struct {
				Alert       string
				Annotations map[string]string
			}
		}
	}
	var tests struct {
		Tests []struct {
			Alerts []struct {
				Name string `json:"alertname"`
				Want []any  `json:"exp_alerts"`
			} `json:"alert_rule_test"`
		}
	}
	read(t, "prometheus/rules.yaml", &rules)
	read(t, "prometheus/rules_test.yaml", &tests)
	fires, quiet := map[string]bool{}, map[string]bool{}
	for _, of := range tests.Tests {
		for _, a := range of.Alerts {
			fires[a.Name] = fires[a.Name] || len(a.Want) > 0
			quiet[a.Name] = quiet[a.Name] || len(a.Want) == 0
		}
	}
	page, err := os.ReadFile("../docs/alerts.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, r := range rules.Groups[0].Rules {
		if r.Alert == "" {
			continue // a recording rule
		}
		if !strings.Contains(string(page), "\n## "+r.Alert+"\n") {
			t.Errorf("docs/alerts.md has no section %s", r.Alert)
		}
		if url := "https://github.com/ackproxy/ackproxy/blob/main/docs/alerts.md#" + strings.ToLower(r.Alert); r.Annotations["runbook_url"] != url {
			t.Errorf("%s: runbook_url is %q, want %q", r.Alert, r.Annotations["runbook_url"], url)
		}
		if !fires[r.Alert] || !quiet[r.Alert] || r.Annotations["action"] == "" {
			t.Errorf("%s: fires in a test: %v, is quiet in one: %v, %q", r.Alert, fires[r.Alert], quiet[r.Alert], r.Annotations)
		}
	}
}

// TestDashboards checks that each query of the dashboards is valid PromQL.
func TestDashboards(t *testing.T) {
	files, err := filepath.Glob("grafana/*.json")
	if err != nil || len(files) != 3 {
		t.Fatal(files, err)
	}
	var rules strings.Builder
	rules.WriteString("groups:\n  - name: queries\n    rules:\n")
	for _, file := range files {
		var board struct {
			Panels []struct {
				Title   string
				Targets []struct {
					Expr   string
					Legend string `json:"legendFormat"`
				}
			}
		}
		read(t, file, &board)
		for _, p := range board.Panels {
			for _, q := range p.Targets {
				if strings.Contains(q.Legend, "instance") {
					t.Errorf("%s, %s: in Kubernetes, the legend %q is an IP address", file, p.Title, q.Legend)
				}
				expr, _ := json.Marshal(strings.ReplaceAll(q.Expr, "$__rate_interval", "5m"))
				fmt.Fprintf(&rules, "      - {record: a:b, labels: {n: %q}, expr: %s}\n", file+" "+p.Title+" "+fmt.Sprint(rules.Len()), expr)
			}
		}
	}
	file := filepath.Join(t.TempDir(), "queries.yaml")
	if err := os.WriteFile(file, []byte(rules.String()), 0o600); err != nil {
		t.Fatal(err)
	}
	promtool(t, "check", "rules", file)
}
