package e2e

import (
	"bufio"
	"encoding/json"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/ackproxy/ackproxy/e2e/gateway"
	"github.com/ackproxy/ackproxy/internal/testkit/logtest"
)

var (
	reportBeside = flag.String("beside", "", "another ackproxy program, for BenchmarkBusyLog")
	reportLines  = flag.Int("lines", 10_000_000, "lines for BenchmarkBusyLog and BenchmarkClickHouseRecord; each takes 1 KB of disk")
)

// writeBusyLog writes the log of 20 groups with two pods each. They get 2,000 records a second in all, one by one, from 12
// partitions, and reject 1 %.
func writeBusyLog(b *testing.B, path string, lines int) {
	const groups, partitions, rate = 20, 12, 2000
	file, err := os.Create(path)
	noError(b, err)
	w := bufio.NewWriterSize(file, 1<<20)
	log := &logtest.Log{To: w}
	var next [groups][partitions]int64
	rng := rand.New(rand.NewPCG(1, 1))
	for i := range lines / 2 {
		group := rng.IntN(groups)
		m := log.Member(fmt.Sprint("pod-", group, "-", rng.IntN(2)))
		m.Group = fmt.Sprint("group-", group)
		m.Partition = rng.IntN(partitions)
		offset := next[group][m.Partition]
		next[group][m.Partition]++
		ack := "accept"
		if rng.IntN(100) == 0 {
			ack = "reject"
		}
		at := float64(i) / rate
		m.Deliver(at, offset, offset, 1).Ack(at+0.0004, ack)
	}
	noError(b, w.Flush(), file.Sync(), file.Close())
}

// BenchmarkBusyLog measures reports on one large file, with all processors. With -beside, both programs must print the same,
// apart from new fields.
func BenchmarkBusyLog(b *testing.B) {
	program, err := gateway.PlainProgram()
	noError(b, err)
	path := filepath.Join(b.TempDir(), "audit.jsonl")
	writeBusyLog(b, path, *reportLines)
	for _, selection := range []string{"--all", "--group=group-7", "--since=1m"} {
		b.Run(selection[2:], func(b *testing.B) {
			measure := func(program, prefix string) (report any) {
				cmd := exec.Command(program, "report", "-o", "json", selection, path)
				began := time.Now()
				out, err := cmd.Output()
				noError(b, err)
				b.ReportMetric(time.Since(began).Seconds(), prefix+"s")
				b.ReportMetric((cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()).Seconds(), prefix+"cpu-s")
				b.ReportMetric(float64(cmd.ProcessState.SysUsage().(*syscall.Rusage).Maxrss)/1024, prefix+"MiB")
				if selection == "--since=1m" { // a member may have been seen before the lines that are parsed
					out = regexp.MustCompile(`"first_seen": ?"[^"]*"`).ReplaceAll(out, []byte(`"first_seen":null`))
				}
				noError(b, json.Unmarshal(out, &report))
				return report
			}
			for b.Loop() {
				got := measure(program, "")
				if *reportBeside != "" && !extends(got, measure(*reportBeside, "beside-")) {
					b.Error("the results differ")
				}
			}
		})
	}
}

// extends reports whether a JSON value is an older one with more fields. Sentences may differ.
func extends(now, old any) bool {
	switch old := old.(type) {
	case map[string]any:
		fields, _ := now.(map[string]any)
		for key := range old {
			if !slices.Contains([]string{"reasons", "notes", "text", "evidence", "advice"}, key) && !extends(fields[key], old[key]) {
				return false
			}
		}
		return true
	case []any:
		list, _ := now.([]any)
		return slices.EqualFunc(list, old, extends)
	}
	return now == old
}
