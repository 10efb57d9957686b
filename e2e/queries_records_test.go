package e2e

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/ackproxy/ackproxy/e2e/gateway"
	"github.com/ackproxy/ackproxy/internal/testkit/testenv"
)

// recordQuery returns the README's query for another record. Its rows are the ids of the events.
func (c *clickHouse) recordQuery(partition int, offset int64) string {
	return strings.NewReplacer(
		"* EXCEPT line", "JSONExtractString(line, 'id')",
		"partition = 2", fmt.Sprint("partition = ", partition),
		"offset = 511", fmt.Sprint("offset = ", offset),
	).Replace(c.fromPage("SELECT * EXCEPT line"))
}

// readLog runs a command on some files, or on its standard input, and returns all that it prints.
func readLog(t testing.TB, stdin string, args ...string) []byte {
	program, err := gateway.PlainProgram()
	noError(t, err)
	cmd := exec.CommandContext(t.Context(), program, args...)
	cmd.Stdin = strings.NewReader(stdin)
	out, _ := cmd.CombinedOutput() // the exit code is a part of the verdict, which the output has too
	return out
}

// explainedEvents returns the sorted ids of the events that explain shows for a record, in all groups, as CSV values.
func explainedEvents(t testing.TB, partition int, offset int64, files ...string) (ids []string) {
	out := readLog(t, "", append([]string{"explain", "-o", "json", fmt.Sprintf("orders/%d/%d", partition, offset)}, files...)...)
	for line := range bytes.Lines(out) {
		var history struct {
			Events []struct{ ID, Type string }
		}
		_ = json.Unmarshal(line, &history) // warnings have no events
		for _, event := range history.Events {
			if event.Type != "audit.control" && event.Type != "share.session" { // they name no record
				ids = append(ids, fmt.Sprintf("%q", event.ID))
			}
		}
	}
	slices.Sort(ids)
	return ids
}

// cutLineWarning is about a line that ClickHouse keeps in the table skipped.
var cutLineWarning = regexp.MustCompile(`.*is cut off or cannot be read.*\n`)

// compareRecordsWithExplain begins with a table that has no index yet, and has each line twice.
func compareRecordsWithExplain(t *testing.T, folder string) {
	testenv.Needs(t, "ClickHouse")
	files, err := filepath.Glob(filepath.Join(folder, "audit.jsonl*"))
	noError(t, err)
	c := newClickHouse(t)
	olderTables, _, _ := strings.Cut(regexp.MustCompile(`(?s)ALTER TABLE.*?;\n`).ReplaceAllString(c.schema(), ""), "-- Views for logs")
	upgrade := c.schema() + c.schema() + strings.Replace(c.fromPage("ALTER TABLE"), ";", " SETTINGS mutations_sync = 1;\n", 1)

	queries := []string{c.fromPage("SELECT line FROM ackproxy.lines"), c.fromPage("SELECT * EXCEPT line")}
	for offset := range int64(queriesRecords) {
		queries = append(queries, c.recordQuery(0, offset))
	}
	results := c.run(olderTables+c.load(folder)+upgrade+c.load(folder), queries...)

	for offset, rows := range results[2:] {
		got, want := slices.Sorted(slices.Values(strings.Fields(rows))), explainedEvents(t, 0, int64(offset), files...)
		if len(want) == 0 || !slices.Equal(got, want) {
			t.Errorf("offset %d: the view has the events %v, and explain %v", offset, got, want)
		}
	}

	for _, command := range []string{"report --records rejected -o json", "explain -o json orders/0/7", "explain -o json orders/0/31"} {
		args := strings.Fields(command)
		got, want := readLog(t, results[0], append(args, "-")...), readLog(t, "", append(args, files...)...)
		want = cutLineWarning.ReplaceAll(want, nil)
		if !bytes.Equal(got, want) || !bytes.Contains(want, []byte("orders")) {
			t.Errorf("%s: got from the view lines\n%s\nand from the files\n%s", command, got, want)
		}
	}
}
