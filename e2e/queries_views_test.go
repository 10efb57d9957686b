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

// clickHouse is a database with the statements of deploy/clickhouse.
type clickHouse struct {
	testing.TB
	python, dir string
	page        string // README.md
}

func newClickHouse(t testing.TB) *clickHouse {
	venv, err := kafka.Venv(t.Context(), "clients/chdb/requirements.txt")
	noError(t, err)
	c := &clickHouse{TB: t, python: venv + "/bin/python", dir: t.TempDir()}
	c.page = c.read("README.md")
	return c
}

func (c *clickHouse) read(name string) string {
	text, err := os.ReadFile("../deploy/clickhouse/" + name)
	noError(c, err)
	return string(text)
}

// schema returns the tables without the topic and the TTL, since the logs of some tests have a fixed date, and the views.
func (c *clickHouse) schema() string {
	tables, _, _ := strings.Cut(c.read("tables.sql"), "-- RawBLOB")
	return regexp.MustCompile(`\nTTL .*;`).ReplaceAllString(tables, ";") + c.read("views.sql")
}

// fromPage returns the statement of the README that begins with a text, for all time.
func (c *clickHouse) fromPage(start string) string {
	statement := regexp.MustCompile(regexp.QuoteMeta(start) + `[^"\n]*`).FindString(c.page)
	if statement == "" {
		c.Fatalf("the page has no statement %q", start)
	}
	return strings.NewReplacer("INTERVAL 1 DAY", "INTERVAL 50 YEAR", "until = now()", "until = now() + 60").Replace(statement)
}

func (c *clickHouse) load(folder string) string {
	return strings.Replace(c.fromPage("INSERT INTO"), "audit.jsonl", filepath.Join(folder, "audit.jsonl"), 1) + "\n"
}

// run runs statements, and returns the result of each query as CSV.
func (c *clickHouse) run(statements string, queries ...string) []string {
	const separator = "next result"
	args := []string{"clients/chdb/test_tables.py", c.dir, "SELECT 1"}
	for _, query := range queries {
		args = append(args, query, "SELECT '"+separator+"'")
	}

	cmd := exec.CommandContext(c.Context(), c.python, args...)
	cmd.Stdin = strings.NewReader(statements)
	cmd.Stderr = c.Output()
	out, err := cmd.Output()
	noError(c, err)
	return strings.Split(string(out), `"`+separator+`"`+"\n")[:len(queries)]
}

// askViews loads the log in a folder into ClickHouse, and returns the rows of the views pods and hold_times as CSV.
func askViews(t *testing.T, folder string) (pods, holds []string) {
	c := newClickHouse(t)
	results := c.run(c.schema()+c.load(folder), c.fromPage("SELECT * FROM ackproxy.pods"), c.fromPage("SELECT * FROM ackproxy.hold_times"))
	return strings.Fields(results[0]), strings.Fields(results[1])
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
