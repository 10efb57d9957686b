package report

import (
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"syscall"
	"testing"
	"time"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/clitest"
	"github.com/ackproxy/ackproxy/internal/inspect/findings"
	"github.com/ackproxy/ackproxy/internal/inspect/ledger"
	"github.com/ackproxy/ackproxy/internal/inspect/story"
	"github.com/ackproxy/ackproxy/internal/testkit/logtest"
)

// Each benchmark here has an input, and ten times that input. Compare their CPU times.

func measureCPU(b *testing.B, work func()) {
	cpuTime := func() time.Duration {
		var usage syscall.Rusage
		if err := syscall.Getrusage(syscall.RUSAGE_SELF, &usage); err != nil {
			b.Fatal(err)
		}
		return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
	}

	before := cpuTime()
	for b.Loop() {
		work()
	}
	b.ReportMetric((cpuTime()-before).Seconds()*1000/float64(b.N), "cpu-ms/op")
}

// measureReport runs report on a log in which each delivery goes to the next pair of a member and a partition.
func measureReport(b *testing.B, deliveries, members, partitions int) {
	file, err := os.Create(filepath.Join(b.TempDir(), "audit.jsonl"))
	if err != nil {
		b.Fatal(err)
	}
	defer file.Close()

	m := (&logtest.Log{To: file}).Member("gateway")
	for i := range deliveries {
		at := float64(i) / 1000
		offset := int64(i / partitions)
		m.ID = fmt.Sprint("member-", i/partitions%members)
		m.Partition = i % partitions
		m.Deliver(at, offset, offset, 1).Ack(at+0.0005, "accept")
	}

	measureCPU(b, func() {
		if r := clitest.RunWithStdin("", "report", file.Name()); r.Status != 0 {
			b.Fatal(r.Err)
		}
	})
}

func BenchmarkGrowthWithPartitions(b *testing.B) {
	for _, partitions := range []int{4000, 40_000} {
		b.Run(fmt.Sprint(partitions), func(b *testing.B) { measureReport(b, 80_000, 1, partitions) })
	}
}

// The larger input needs more memory than softMemoryLimit.
func BenchmarkGrowthWithPairsOfMemberAndPartition(b *testing.B) {
	for _, members := range []int{30, 300} {
		b.Run(fmt.Sprint(members*1000), func(b *testing.B) { measureReport(b, 300_000, members, 1000) })
	}
}

// spoolingFleet returns what "ackproxy live" knows of groups that each have a proxy with a spooled dead letter.
func spoolingFleet(t testing.TB, groups int) (snapshot func() *findings.Report) {
	l := new(logtest.Log)
	for i := range groups {
		m := l.Member(fmt.Sprint("pod-", i))
		m.In(fmt.Sprint("group-", i)).Deliver(1, 0, 0, 1).Ack(2, "accept")
		m.Control(3, `"kind":"status","status":{"letters":[{"policy":"dlq","oldest":`+l.Stamp(-900)+`}]}`)
	}

	analyzer := findings.New(ledger.Options{Window: 10 * time.Minute, Sink: "kafka:"})
	for _, line := range l.Lines() {
		e, err := story.Parse([]byte(line))
		if err != nil {
			t.Fatal(err)
		}
		analyzer.Add(e)
	}
	return func() *findings.Report { return analyzer.Snapshot(ledger.ExternalFacts{Now: logtest.Time(4)}) }
}

// A scrape of "ackproxy live" takes a snapshot.
func BenchmarkGrowthWithSpools(b *testing.B) {
	for _, groups := range []int{40, 400} {
		b.Run(fmt.Sprint(groups), func(b *testing.B) {
			snapshot := spoolingFleet(b, groups)
			measureCPU(b, func() { snapshot() })
		})
	}
}

func TestSpoolsAreExaminedOnceForAllGroups(t *testing.T) {
	allocatedBytes := func(groups int) uint64 {
		snapshot := spoolingFleet(t, groups)
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		r := snapshot()
		runtime.ReadMemStats(&after)
		if got := r.Checks[findings.Accounted]; got != findings.NotChecked {
			t.Errorf("accounted is %s, want it not checked", got)
		}
		return after.TotalAlloc - before.TotalAlloc
	}
	if ratio := allocatedBytes(400) / allocatedBytes(40); ratio > 15 {
		t.Errorf("ten times the groups allocate %d times the bytes, want at most 15 times", ratio)
	}
}
