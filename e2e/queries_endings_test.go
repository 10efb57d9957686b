package e2e

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/ackproxy/ackproxy/e2e/client"
	st "github.com/ackproxy/ackproxy/internal/story/storytest"
	"github.com/ackproxy/ackproxy/internal/testenv"
)

// The query for expired locks finds each once, whatever the proxy noticed first.
func TestQueryOfExpiredLocks(t *testing.T) {
	testenv.Needs(t, "DuckDB")
	var lines []string
	for name, end := range map[string]func(st.Delivery){
		"timeout":     func(d st.Delivery) { d.Lapse(14, "lock_timeout"); d.Ack(15, "accept", st.Accepted) },
		"redelivered": func(d st.Delivery) { d.Lapse(11.99, "redelivered") },
		"closed":      func(d st.Delivery) { d.Lapse(13, "connection_closed") },
		"late":        func(d st.Delivery) { d.Ack(13, "accept", st.Accepted) },
		"early":       func(d st.Delivery) { d.Lapse(5, "redelivered") },
		"moved":       func(d st.Delivery) { d.Lapse(14, "leader_changed") },
	} {
		p := &st.Proxy{Name: name}
		end(p.Deliver(0, 0, 2, 1))
		lines = append(lines, p.Lines...)
	}
	files := t.TempDir()
	duckdb, err := client.DuckDB(t.Context())
	page, readErr := os.ReadFile("../docs/queries.md")
	if err = errors.Join(err, readErr, os.WriteFile(filepath.Join(files, "audit.jsonl"), []byte(strings.Join(lines, "")), 0o644)); err != nil {
		t.Fatal(err)
	}
	sql := regexp.MustCompile("(?s)```sql\n(.*?)```.*Which locks expired.*?```sql\n(.*?);\n```").FindStringSubmatch(string(page))
	cmd := exec.CommandContext(t.Context(), duckdb, "-csv", "-noheader")
	cmd.Dir, cmd.Stdin = files, strings.NewReader(sql[1]+"SELECT client, records FROM ("+sql[2]+") ORDER BY client;")
	out, err := cmd.CombinedOutput()
	if want := []string{"closed,3", "late,3", "redelivered,3", "timeout,3"}; err != nil || !slices.Equal(strings.Fields(string(out)), want) {
		t.Errorf("%v\n%s\nwant %q", err, out, want)
	}
}
