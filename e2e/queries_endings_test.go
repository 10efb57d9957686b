package e2e

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/ackproxy/ackproxy/e2e/client"
	"github.com/ackproxy/ackproxy/internal/testkit/logtest"
	"github.com/ackproxy/ackproxy/internal/testkit/testenv"
)

// endings writes a log in which each proxy has one way for a delivery of three records to end, and returns its folder.
func endings(t *testing.T) string {
	var lines []string
	add := func(name string, end func(*logtest.Delivery)) {
		p := logtest.Sidecar(name).In(name)
		end(p.Deliver(0, 0, 2, 1))
		lines = append(lines, p.Written()...)
	}
	add("timeout", func(d *logtest.Delivery) { d.Lapse(14, "lock_timeout") })
	add("refused", func(d *logtest.Delivery) {
		d.Lapse(14, "lock_timeout")
		d.Ack(15, "accept", logtest.Refused)
		d.Ack(16, "accept", logtest.Refused)
	})
	add("redelivered", func(d *logtest.Delivery) { d.Lapse(11.99, "redelivered") })
	add("closed", func(d *logtest.Delivery) { d.Lapse(13, "connection_closed") })
	add("late", func(d *logtest.Delivery) { d.Ack(13, "accept", logtest.Accepted) })
	add("early", func(d *logtest.Delivery) { d.Lapse(5, "redelivered") })
	add("moved", func(d *logtest.Delivery) { d.Lapse(14, "leader_changed") })
	add("renewed", func(d *logtest.Delivery) {
		d.RenewAt(6, logtest.Accepted)
		d.Ack(9, "reject", logtest.Accepted)
	})
	add("retried", func(d *logtest.Delivery) {
		d.Ack(1, "release", logtest.Refused)
		d.Ack(2, "release", logtest.Accepted)
	})
	add("unanswered", func(d *logtest.Delivery) {
		d.Ack(3, "accept", logtest.NoAnswer)
		d.Lapse(14, "lock_timeout")
	})
	add("marker", func(d *logtest.Delivery) {
		d.Ack(1, "accept", logtest.Accepted)
		d.Line("share.acquire", 2, `"lease":{"ranges":[{"first":7,"last":7,"count":1}],"markers":[7],"lock_timeout_ms":12000}`)
		marker := logtest.Delivery{Consumer: d.Consumer, At: 2, First: 7, Last: 7, Count: 1, Until: 14}
		marker.Lapse(16, "lock_timeout")
	})
	add("overlap", func(d *logtest.Delivery) {
		d.Lapse(12, "redelivered")
		d.Deliver(12, 0, 2, 2).Ack(15, "accept", logtest.Accepted)
		d.Line("share.ack", 16, `"ack":{"asked":[{"first":0,"last":2,"type":"accept"}],"forwarded":"same"},"anomalies":["ack_not_held"],`+logtest.Accepted)
	})
	add("unlisted", func(d *logtest.Delivery) {
		d.Deliver(1, 3, 3, 1)
		listed := `{"first":3,"last":3,"count":1,"acquired":` + d.Stamp(1) + `,"held_ms":1000,"lock_ms":12000}`
		d.Line("share.ack", 2, `"ack":{"delivery":[`+listed+`],"delivery_omitted":1,"asked":[{"first":0,"last":3,"type":"accept"}],"forwarded":"same"},`+logtest.Accepted)
	})
	files := t.TempDir()
	noError(t, os.WriteFile(filepath.Join(files, "audit.jsonl"), []byte(strings.Join(lines, "")), 0o644))
	return files
}

// The query for hold times has each late or expired record once, whatever the proxy noticed first.
func TestQueryOfHoldTimes(t *testing.T) {
	testenv.BeforeRelease(t, "an SQL database")
	t.Parallel()
	testenv.Needs(t, "DuckDB")
	duckdb, err := client.DuckDB(t.Context())
	page, readErr := os.ReadFile("../docs/queries.md")
	views, viewsErr := os.ReadFile(duckDBViews)
	noError(t, err, readErr, viewsErr)
	sql := regexp.MustCompile("(?s)How did hold times.*?```sql\n(.*?);\n```").FindStringSubmatch(string(page))
	cmd := exec.CommandContext(t.Context(), duckdb, "-csv", "-noheader")
	cmd.Dir = endings(t)
	cmd.Stdin = strings.NewReader(string(views) + "SELECT proxy, records, p99_ms::INT FROM (" + sql[1] + ") ORDER BY proxy;")
	out, err := cmd.CombinedOutput()
	want := []string{"closed,3,12000", "late,3,13000", "marker,3,1000", "overlap,6,12000", "redelivered,3,12000", "refused,3,15000", "renewed,3,9000",
		"retried,3,1000", "timeout,3,12000", "unanswered,3,3000", "unlisted,1,1000"}
	if err != nil || !slices.Equal(strings.Fields(string(out)), want) {
		t.Errorf("%v\n%s\nwant %q", err, out, want)
	}
}

func TestQueryViewsOfEndings(t *testing.T) {
	testenv.BeforeRelease(t, "an SQL database")
	t.Parallel()
	compareViewsWithReport(t, endings(t))
}
