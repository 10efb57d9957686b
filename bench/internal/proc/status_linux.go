package proc

import (
	"bufio"
	"bytes"
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"
)

// RSS returns the resident memory of a process in KiB, summed over its mappings. The value in /proc/PID/status is only
// approximate.
func RSS(pid int) (float64, error) {
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/smaps_rollup", pid))
	if err != nil {
		return 0, fmt.Errorf("resident memory: %w", err)
	}
	lines := bufio.NewScanner(bytes.NewReader(b))
	for lines.Scan() {
		if f := strings.Fields(lines.Text()); len(f) == 3 && f[0] == "Rss:" {
			return strconv.ParseFloat(f[1], 64)
		}
	}
	return 0, fmt.Errorf("resident memory: no Rss of process %d", pid)
}

// Descriptors returns the number of open descriptors of a process.
func Descriptors(pid int) (int, error) {
	all, err := os.ReadDir(fmt.Sprintf("/proc/%d/fd", pid))
	if err != nil {
		return 0, fmt.Errorf("descriptors: %w", err)
	}
	return len(all), nil
}

// ReadMachine describes this machine. Values that it cannot find stay empty.
func ReadMachine(processors int) Machine {
	m := Machine{Processors: processors, Kernel: word("/proc/sys/kernel/osrelease"),
		ClockSource: word("/sys/devices/system/clocksource/clocksource0/current_clocksource")}
	m.Processor = field("/proc/cpuinfo", "model name", ":")
	m.System = strings.Trim(field("/etc/os-release", "PRETTY_NAME", "="), `"`)
	kib, _ := strconv.Atoi(strings.TrimSuffix(field("/proc/meminfo", "MemTotal", ":"), " kB"))
	m.MemoryMiB = kib >> 10
	m.LoadBefore = strings.Join(strings.Fields(word("/proc/loadavg"))[:3], " ")
	return m
}

func word(path string) string {
	b, _ := os.ReadFile(path)
	return strings.TrimSpace(string(b))
}

// field returns the value in the first line that begins with name.
func field(path, name, separator string) string {
	b, _ := os.ReadFile(path)
	for line := range strings.Lines(string(b)) {
		if k, v, ok := strings.Cut(line, separator); ok && strings.TrimSpace(k) == name {
			return strings.TrimSpace(v)
		}
	}
	return ""
}

// Settle waits until the resident memory of a process changes by less than half a per cent in a second, but at most for
// limit. It returns the memory in KiB.
func Settle(pid int, limit time.Duration) (float64, error) {
	end := time.Now().Add(limit)
	last, err := RSS(pid)
	for err == nil && time.Now().Before(end) {
		time.Sleep(time.Second)
		var now float64
		if now, err = RSS(pid); err == nil && max(now-last, last-now) < now/200 {
			return now, nil
		}
		last = now
	}
	return last, err
}
