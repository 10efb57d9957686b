package e2e

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// BenchmarkClickHouseRecord looks up the same records in a tenth of a busy log, and in all of it.
//
//	go test ./e2e -run '^$' -bench ClickHouseRecord -benchtime 1x -timeout 30m
func BenchmarkClickHouseRecord(b *testing.B) {
	const partition, offset = 2, 511
	var rowsInSmaller float64
	for _, lines := range []int{*reportLines / 10, *reportLines} {
		b.Run(fmt.Sprint(lines), func(b *testing.B) {
			folder := b.TempDir()
			log := filepath.Join(folder, "audit.jsonl")
			writeBusyLog(b, log, lines)
			c := newClickHouse(b)
			query := c.recordQuery(partition, offset)
			got := slices.Sorted(slices.Values(strings.Fields(c.run(c.schema()+c.load(folder), query)[0])))
			if want := explainedEvents(b, partition, offset, log); len(want) == 0 || !slices.Equal(got, want) {
				b.Errorf("the view has the events %v, and explain %v", got, want)
			}

			var rows, cpuSeconds float64
			for b.Loop() {
				cmd := exec.CommandContext(b.Context(), c.python, "clients/chdb/test_cost.py", c.dir, c.fromPage("SELECT * EXCEPT line"))
				cmd.Stderr = b.Output()
				out, err := cmd.Output()
				noError(b, err)
				_, err = fmt.Sscan(string(out), &rows, &cpuSeconds)
				noError(b, err)
			}

			if rowsInSmaller == 0 {
				rowsInSmaller = rows
			}
			b.ReportMetric(float64(len(got)), "events")
			b.ReportMetric(rows, "rows-read")
			b.ReportMetric(rows/rowsInSmaller, "rows/smaller")
			b.ReportMetric(cpuSeconds, "cpu-s")
		})
	}
}
