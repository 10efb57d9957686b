package e2e

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/ackproxy/ackproxy/e2e/gateway"
	"github.com/ackproxy/ackproxy/e2e/kafka"
	"github.com/ackproxy/ackproxy/internal/inspect/findings"
	"github.com/ackproxy/ackproxy/internal/testkit/testenv"
)

// askViews loads the log in a folder into ClickHouse, and returns the rows of the views pods and hold_times as CSV.
// All statements are those of deploy/clickhouse/README.md.
func askViews(t *testing.T, folder string) (pods, holds []string) {
	venv, err := kafka.Venv(t.Context(), "clients/chdb/requirements.txt")
	noError(t, err)
	read := func(path string) string {
		text, err := os.ReadFile(path)
		noError(t, err)
		return string(text)
	}
	tables, _, _ := strings.Cut(read("../deploy/clickhouse/tables.sql"), "-- RawBLOB") // the rest reads a topic
	page := read("../deploy/clickhouse/README.md")
	load := regexp.MustCompile(`INSERT INTO ackproxy.*\n`).FindString(page)
	load = strings.Replace(load, "audit.jsonl", filepath.Join(folder, "audit.jsonl"), 1)
	queries := regexp.MustCompile(`SELECT \* FROM ackproxy.*`).FindAllString(strings.ReplaceAll(page, "INTERVAL 1 DAY", "INTERVAL 50 YEAR"), -1)
	// The logs of some tests have a fixed date.
	tables = regexp.MustCompile(`\nTTL .*;`).ReplaceAllString(tables, ";")
	const separator = `"hold times"` + "\n"

	cmd := exec.CommandContext(t.Context(), venv+"/bin/python", "clients/chdb/test_tables.py", dir(t), "SELECT 1",
		strings.Replace(queries[0], "until = now()", "until = now() + 60", 1), "SELECT 'hold times'",
		strings.Replace(queries[1], "until = now()", "until = now() + 60", 1))
	cmd.Stdin = strings.NewReader(tables + read("../deploy/clickhouse/views.sql") + load)
	cmd.Stderr = t.Output()
	out, err := cmd.Output()
	noError(t, err)
	before, after, _ := strings.Cut(string(out), separator)
	return strings.Fields(before), strings.Fields(after)
}

// compareViewsWithReport checks that the views of ClickHouse and "ackproxy report" say the same about the log in a folder.
func compareViewsWithReport(t *testing.T, folder string) {
	testenv.Needs(t, "ClickHouse")
	program, err := gateway.Program()
	noError(t, err)
	files, err := filepath.Glob(filepath.Join(folder, "audit.jsonl*"))
	noError(t, err)
	out, err := exec.CommandContext(t.Context(), program, append([]string{"report", "-o", "json"}, files...)...).Output()
	var report findings.Report
	if json.Unmarshal(out, &report) != nil || len(report.Pods) == 0 {
		t.Fatalf("ackproxy report: %v\n%s", err, out)
	}
	pods, holds := askViews(t, folder)

	var want []string
	for _, p := range report.Pods {
		want = append(want, fmt.Sprintf("%q,%q,%q,%d,%d,%d,%d,%d,%d,%d,%d", p.Group, p.Proxy, p.ClientID,
			p.Delivered, p.Redelivered, p.Accepted, p.Released, p.Rejected, p.Refused, p.Expired, p.Late))
	}
	slices.Sort(want)
	if !slices.Equal(pods, want) {
		t.Errorf("the view pods has\n%s\nand the report\n%s", strings.Join(pods, "\n"), strings.Join(want, "\n"))
	}

	topics := slices.DeleteFunc(report.Topics, func(topic findings.Topic) bool { return topic.Hold.Records == 0 })
	if len(holds) != len(topics) {
		t.Fatalf("the view hold_times has %q, and the report %+v", holds, topics)
	}
	for i, topic := range topics {
		var exact findings.Hold
		_, err := fmt.Sscanf(holds[i], fmt.Sprintf("%q,%q,", topic.Group, topic.Topic)+"%d,%g,%g,%g,%g",
			&exact.Records, &exact.P50Ms, &exact.P90Ms, &exact.P99Ms, &exact.MaxMs)
		// The report has buckets: 2 % wide, and at least 128 µs.
		near := func(reported, exact float64) bool { return exact-0.002 <= reported && reported <= exact*1.02+0.13 }
		hold := topic.Hold
		if err != nil || hold.Records != exact.Records || !near(hold.P50Ms, exact.P50Ms) || !near(hold.P90Ms, exact.P90Ms) ||
			!near(hold.P99Ms, exact.P99Ms) || !near(hold.MaxMs, exact.MaxMs) {
			t.Errorf("the view hold_times has %s, and the report %+v for %s: %v", holds[i], hold, topic.Group, err)
		}
	}
}
