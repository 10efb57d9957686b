package audit

import (
	"bytes"
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/clitest"
	"github.com/ackproxy/ackproxy/internal/auditformat/auditdigest"
	"github.com/ackproxy/ackproxy/internal/testkit/logtest"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

const fileSink = "file:/var/log/audit.jsonl"

var tuesday = time.Date(2026, 1, 13, 0, 0, 0, 0, time.UTC)

func hour(h float64) time.Time { return tuesday.Add(time.Duration(h * float64(time.Hour))) }

func period(from, to float64) []string {
	return []string{"--since", hour(from).Format(time.RFC3339), "--until", hour(to).Format(time.RFC3339)}
}

// fleet makes signed runs with a clock of their own.
type fleet struct {
	t            *testing.T
	private, key string // key is the flag for the public key
	runs         int
}

func newFleet(t *testing.T) *fleet {
	private, public := keyFiles(t)
	return &fleet{t: t, private: private, key: "--key=" + public}
}

func (f *fleet) start(name, sink string, at time.Time, previous *logtest.Run) *logtest.Run {
	f.runs++
	r := &logtest.Run{Key: must(auditdigest.ReadPrivateKey(f.private))}
	r.Proxy = logtest.Proxy{
		Name:      name,
		Group:     "billing",
		Topic:     "orders",
		Partition: int32(f.runs),
		Now:       at,
		Restarts:  f.runs,
	}

	r.Start(sink, previous)
	return r
}

// workHours writes six lines and a digest at half past each of these hours.
func workHours(r *logtest.Run, from, to int) *logtest.Run {
	for h := from; h < to; h++ {
		r.Now = hour(float64(h) + 0.5)
		r.Work(3)
		r.Digest()
	}
	return r
}

func linesOf(runs ...*logtest.Run) (lines []string) {
	for _, r := range runs {
		lines = slices.AppendSeq(lines, strings.Lines(string(r.Lines)))
	}
	return lines
}

func timeOf(line string) time.Time { return must(event.Parse([]byte(line))).At() }

func between(lines []string, from, to float64) []string {
	return slices.DeleteFunc(slices.Clone(lines), func(l string) bool {
		return timeOf(l).Before(hour(from)) || !timeOf(l).Before(hour(to))
	})
}

func without(lines, gone []string) []string {
	return slices.DeleteFunc(slices.Clone(lines), func(l string) bool { return slices.Contains(gone, l) })
}

func save(t *testing.T, lines []string) string { return saveAs(t.TempDir(), "audit.jsonl", lines) }

func saveAs(dir, name string, lines []string) string {
	file := filepath.Join(dir, name)
	must(0, os.WriteFile(file, []byte(strings.Join(lines, "")), 0o600))
	return file
}

func args(all ...any) (flat []string) {
	for _, a := range all {
		if list, ok := a.([]string); ok {
			flat = append(flat, list...)
		} else {
			flat = append(flat, a.(string))
		}
	}
	return flat
}

// judged runs verify in all its forms, and checks that they agree. want is ok, or the kind of the first problem, or
// "doubt" and the kind of one of the doubts.
func judged(t *testing.T, want string, arguments ...any) result {
	t.Helper()
	command := args("audit", "verify", args(arguments...))
	text := clitest.RunWithStdin("", command...)

	strict := clitest.RunWithStdin("", append(command, "--strict", "-o=json")...)
	var r result
	if err := json.Unmarshal([]byte(strict.Out), &r); err != nil {
		t.Fatalf("parsing the JSON of verify: %v: %s%s", err, strict.Out, strict.Err)
	}

	got := "ok"
	statuses := [2]int{0, 0}
	for _, d := range r.Doubts {
		statuses = [2]int{0, 1}
		if got != want {
			got = "doubt " + d.Kind
		}
	}

	if r.ProblemCount > 0 {
		got = r.Problems[0].Kind
		statuses = [2]int{1, 1}
	}

	r.Verdict = text.Out[strings.LastIndexByte(strings.TrimSpace(text.Out), '\n')+1:]
	if got != want || statuses != [2]int{text.Status, strict.Status} ||
		strings.HasPrefix(r.Verdict, "ok") != (want == "ok") {
		t.Errorf("%s with the statuses %d and %d, want %s:\n%s%s",
			got, text.Status, strict.Status, want, text.Out, text.Err)
	}
	return r
}

func exported(t *testing.T, arguments ...any) []string {
	t.Helper()
	r := clitest.RunWithStdin("", args("audit", "export", args(arguments...))...)
	if r.Status != 0 {
		t.Fatalf("export: status %d: %s", r.Status, r.Err)
	}
	return slices.Collect(strings.Lines(r.Out))
}

func replaced(lines []string, from, to int, pairs ...string) []string {
	lines = slices.Clone(lines)
	for i := from; i < to; i++ {
		lines[i] = strings.NewReplacer(pairs...).Replace(lines[i])
	}
	return lines
}

// edited returns a line with another content, and another short check.
func edited(line string) string {
	changed := line
	for shortHash(changed) == shortHash(line) {
		changed = strings.Replace(changed, `"version":"`, `"version":"x`, 1)
	}
	return changed
}

func sortKeys(line string) string {
	var v any
	d := json.NewDecoder(bytes.NewReader([]byte(line)))
	d.UseNumber()
	must(0, d.Decode(&v))
	return string(must(json.Marshal(v))) + "\n"
}
