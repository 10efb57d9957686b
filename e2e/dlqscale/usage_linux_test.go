package dlqscale

import (
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"
)

// usage is what one process has used.
type usage struct {
	elapsed, cpu       time.Duration
	peakKiB, bytesRead float64
}

// measure runs a command, which must succeed and print want. It polls /proc, because the peak in a child's rusage
// begins at the size of its parent.
func measure(b *testing.B, cmd *exec.Cmd, want string) (used usage) {
	var out strings.Builder
	cmd.Stdout = &out
	cmd.Stderr = &out
	startedAt := time.Now()
	if err := cmd.Start(); err != nil {
		b.Fatal(err)
	}

	for isRunning := true; isRunning; time.Sleep(10 * time.Millisecond) {
		isRunning = scanProcField(cmd, "status", "VmHWM:", &used.peakKiB)
		scanProcField(cmd, "io", "rchar:", &used.bytesRead)
	}
	if err := cmd.Wait(); err != nil || !strings.Contains(out.String(), want) {
		b.Fatalf("%v: got %v and %.2000s, want %q", cmd.Args, err, &out, want)
	}

	used.elapsed = time.Since(startedAt)
	used.cpu = cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()
	return used
}

// scanProcField leaves value as it is if the field is missing, as it is once the process has ended.
func scanProcField(cmd *exec.Cmd, file, field string, value *float64) (found bool) {
	text, _ := os.ReadFile(fmt.Sprintf("/proc/%d/%s", cmd.Process.Pid, file))
	_, rest, _ := strings.Cut(string(text), field)
	_, err := fmt.Sscan(rest, value)
	return err == nil
}

func medianByCPU(rounds []usage) usage {
	slices.SortFunc(rounds, func(a, b usage) int { return cmp.Compare(a.cpu, b.cpu) })
	return rounds[len(rounds)/2]
}
