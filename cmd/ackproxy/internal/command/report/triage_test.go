package report

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/clitest"
	"github.com/ackproxy/ackproxy/internal/testkit/logtest"
)

func TestFirstScreenHasEveryGroupInTrouble(t *testing.T) {
	const groups, healthy = 40, 25
	var l logtest.Log
	for group := range groups {
		m := l.Member("pod-a")
		m.Group = fmt.Sprint("group-", group)
		for i := range int64(30) {
			ack := "accept"
			if group >= healthy && i >= 15 {
				ack = "reject"
			}
			size := int64(group + 1)
			m.Deliver(float64(5*i), size*i, size*(i+1)-1, 1).Ack(float64(5*i)+0.1, ack)
		}
	}

	file := filepath.Join(t.TempDir(), "audit.jsonl")
	if err := os.WriteFile(file, []byte(l.String()), 0o600); err != nil {
		t.Fatal(err)
	}

	out := clitest.InProcess(t, "report", file).Out
	rows := strings.Split(out, "\n")[4:]
	for i, row := range rows[:groups-healthy] {
		if !strings.HasPrefix(row, fmt.Sprint("group-", groups-1-i, "  ongoing")) ||
			!strings.HasSuffix(row, "failing (topic orders), lost") {
			t.Fatalf("row %d: want the next group as ongoing, failing and lost; got\n%s", i, out)
		}
	}

	if !strings.HasPrefix(rows[groups-healthy], "No finding") || rows[groups-healthy+1] != "" ||
		strings.Count(out, "\nFAILING") != groups-healthy {
		t.Errorf("want one line for the healthy groups, and FAILING for each other; got\n%s", out)
	}
}
