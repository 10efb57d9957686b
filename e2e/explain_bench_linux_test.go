package e2e

import (
	"bufio"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/ackproxy/ackproxy/e2e/gateway"
)

var baseline = flag.String("baseline", "", "BenchmarkExplain also measures this older `PROGRAM`")

// largeLog writes a log of 1 GB. It repeats the lines of a release's sample with new numbers and offsets.
func largeLog(b *testing.B) string {
	sample, err := os.ReadFile("compat/testdata/543eeac/audit.jsonl")
	if err != nil {
		b.Fatal(err)
	}
	numbered := regexp.MustCompile(`"seq":\d+`).ReplaceAllString(string(sample), `"seq":%[1]d`)
	numbered = regexp.MustCompile(`"(first|last)":`).ReplaceAllString(numbered, `${0}%[2]d`) // a prefix for the offsets
	formats := slices.DeleteFunc(slices.Collect(strings.Lines(numbered)), func(line string) bool { return !strings.Contains(line, `"first"`) })
	f, err := os.Create(filepath.Join(b.TempDir(), "audit.jsonl"))
	if err != nil {
		b.Fatal(err)
	}
	w := bufio.NewWriterSize(f, 1<<20)
	for i, size, n := 0, 0, 0; size < 1e9 && err == nil; i, size = i+1, size+n {
		n, err = fmt.Fprintf(w, formats[i%len(formats)], i+1, i/len(formats)+1)
	}
	if err := errors.Join(w.Flush(), f.Close()); err != nil {
		b.Fatal(err)
	}
	return f.Name()
}

// BenchmarkExplain measures the CPU time and peak memory for finding one record in 1 GB. Programs take turns.
func BenchmarkExplain(b *testing.B) {
	program, err := gateway.PlainProgram()
	if err != nil {
		b.Fatal(err)
	}
	programs, log := map[string]string{"new": program}, largeLog(b)
	if *baseline != "" {
		programs["old"] = *baseline
	}
	sums := map[string]float64{}
	for b.Loop() {
		for name, program := range programs {
			cmd := exec.Command(program, "explain", "orders/0/1234561", log)
			if out, err := cmd.CombinedOutput(); err != nil || !strings.Contains(string(out), "rejected it") {
				b.Fatalf("%s: %v\n%s", name, err, out)
			}
			sums[name+"-cpu-s"] += (cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()).Seconds()
			sums[name+"-MiB"] += float64(cmd.ProcessState.SysUsage().(*syscall.Rusage).Maxrss) / 1024
		}
	}
	for unit, sum := range sums {
		b.ReportMetric(sum/float64(b.N), unit)
	}
}
