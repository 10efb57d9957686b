package e2e

import (
	"encoding/csv"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/ackproxy/ackproxy/e2e/client"
	"github.com/ackproxy/ackproxy/internal/testkit/testenv"
)

// question is a section of docs/queries.md: a query, and below it an answer of which the columns must be right.
var question = regexp.MustCompile("(?s)\n## ([^\n]*\\?)\n.*?```sql\n(.*?)```\n\n\\| ([^\n]*) \\|\n")

const duckDBViews = "../deploy/duckdb/audit.sql"

// TestQueries runs the queries of docs/queries.md as they stand there, on a log that has all that they ask for, and compares their answers with those that
// Go finds in the same lines.
func TestQueries(t *testing.T) {
	testenv.BeforeRelease(t, "an SQL database")
	t.Parallel()
	testenv.Needs(t, "DuckDB")
	duckdb, err := client.DuckDB(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	page, err := os.ReadFile("../docs/queries.md")
	if err != nil {
		t.Fatal(err)
	}
	rig := newQueriesRig(t)
	rig.play(t)
	files := dir(t)
	events := rig.archive(t, files)
	views, err := os.ReadFile(duckDBViews)
	noError(t, err)
	if err := os.WriteFile(filepath.Join(files, "audit.sql"), views, 0o644); err != nil {
		t.Fatal(err)
	}

	t.Run("ClickHouse", func(t *testing.T) { compareViewsWithReport(t, files) })
	t.Run("ClickHouse's records", func(t *testing.T) { compareRecordsWithExplain(t, files) })

	left := maps.Clone(answers)
	for _, q := range question.FindAllStringSubmatch(string(page), -1) {
		title, query, columns := q[1], q[2], regexp.MustCompile(` *\| *`).Split(q[3], -1)
		t.Run(title, func(t *testing.T) {
			answer := left[title]
			if delete(left, title); answer == nil {
				t.Fatal("nothing checks this query")
			}
			cmd := exec.CommandContext(t.Context(), duckdb, "-init", "audit.sql", "-csv", "-nullvalue", "-", "-c", query)
			cmd.Dir = files
			out, err := cmd.Output()
			if err != nil {
				t.Fatalf("%v\n%s%s", err, out, err.(*exec.ExitError).Stderr)
			}
			rows, err := csv.NewReader(strings.NewReader(string(out))).ReadAll()
			if err != nil || len(rows) < 2 {
				t.Fatalf("no answer: %v\n%s", err, out)
			}
			if !slices.Equal(rows[0], columns) {
				t.Errorf("the page shows the columns %q, and there are %q", columns, rows[0])
			}
			t.Logf("%s", out)
			var got []string
			for _, r := range rows[1:] {
				got = append(got, strings.Join(r, " "))
			}
			want := answer(events)
			slices.Sort(got)
			slices.Sort(want)
			if !slices.Equal(got, want) {
				t.Errorf("the answer is\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
			}
		})
	}
	for title := range left {
		t.Errorf("the page does not ask: %s", title)
	}
}
