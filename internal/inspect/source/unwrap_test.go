package source

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/s2"
	"github.com/klauspost/compress/zstd"
	"github.com/pierrec/lz4/v4"

	"github.com/ackproxy/ackproxy/internal/auditformat/auditline"
	"github.com/ackproxy/ackproxy/internal/util/files/filestest"
)

// writtenLines returns lines of every type, as the audit writes them.
func writtenLines(t testing.TB) (lines []string) {
	for _, name := range []string{"golden", "edits"} {
		log, err := os.ReadFile("../../../policy/audit/testdata/" + name + ".jsonl")
		if err != nil {
			t.Fatal(err)
		}
		lines = append(lines, strings.Split(strings.TrimSpace(string(log)), "\n")...)
	}
	return lines
}

func asJSON(v any) string {
	b, _ := json.Marshal(v)
	return string(b)
}

func sortKeys(line string) string {
	var v any
	d := json.NewDecoder(strings.NewReader(line))
	d.UseNumber()
	d.Decode(&v)
	return asJSON(v)
}

func indented(text string) string {
	var b bytes.Buffer
	json.Indent(&b, []byte(text), "", "  ")
	return b.String()
}

// pipelines change one line. Those whose name begins with = must give back the same bytes, which digests need.
var pipelines = map[string]func(string) string{
	"=untouched": func(l string) string { return l },
	"=CRI":       func(l string) string { return "2026-01-15T09:21:00Z stdout F " + l },
	"=logcli":    func(l string) string { return `2026-01-15T09:21:00Z {app="a"} ` + l },
	"=Docker":    func(l string) string { return `{"log":` + asJSON(l+"\n") + `,"stream":"stdout","time":"2026"}` },
	"=journald": func(l string) string {
		return `{ "MESSAGE" : ` + strings.ReplaceAll(fmt.Sprint([]byte(l)), " ", ",") + ` }`
	},
	"=nested": func(l string) string { return `{"time":1,"log":` + l + `}` },
	"=twice":  func(l string) string { return `{"message":` + asJSON(`{"log":`+asJSON(l)+`}`) + `}` },
	"=OTLP": func(l string) string {
		return `{"resourceLogs":[{"scopeLogs":[{"logRecords":[{"body":{"stringValue":` + asJSON(l) + `}}]}]}]}`
	},
	"=pretty":        indented,
	"=spaces":        func(l string) string { return strings.ReplaceAll(indented(l), "\n", "") },
	"sorted":         sortKeys,
	"field in front": func(l string) string { return `{"topic":"logs","stream":"stdout",` + l[1:] },
	"field behind":   func(l string) string { return l[:len(l)-1] + `,"stream":"stdout","pod":{}}` },
	"zone": func(l string) string {
		return regexp.MustCompile(`T09(:[0-9:.]+)Z`).ReplaceAllString(l, "T11$1+0200")
	},
	"floats": func(l string) string {
		return regexp.MustCompile(`("(v|seq|partition)":\d+)`).ReplaceAllString(l, "$1.0")
	},
	"slashes": func(l string) string { return strings.ReplaceAll(l, "/", `\/`) },
	"time":    func(l string) string { return regexp.MustCompile(`(-\d\d)T`).ReplaceAllString(l, "$1 ") },
}

func through(lines []string, change func(string) string) string {
	var b strings.Builder
	for _, l := range lines {
		b.WriteString(change(l) + "\n")
	}
	return b.String()
}

func unwrapped(input string) (lines, warnings string) {
	err := Each(Files([]string{"-"}, strings.NewReader(input), func(text string) {
		warnings += text + "\n"
	}), func(b Batch) error {
		lines += string(b.Lines)
		return nil
	})
	if err != nil {
		warnings += err.Error()
	}
	return lines, warnings
}

func TestPipelines(t *testing.T) {
	lines := writtenLines(t)
	lines = append(lines, strings.Replace(lines[2], `"client_id":"`, `"client_id":"{\"v\":1,{`, 1))
	for name, change := range pipelines {
		log, warnings := unwrapped("started {\n" + through(lines, change) +
			`{"level":"info","time":"2026","message":"stopped"}`)
		got := strings.Split(strings.TrimSpace(log), "\n")
		if len(got) != len(lines) || warnings != "" {
			t.Errorf("%s: got %d lines, want %d; got the warnings %q, want none", name, len(got), len(lines), warnings)
			continue
		}

		for i, want := range lines {
			if sortKeys(got[i]) != sortKeys(want) || !auditline.HasCanonicalPrefix([]byte(got[i])) ||
				name[0] == '=' && got[i] != want {
				t.Errorf("%s:\n%s\nwant\n%s", name, got[i], want)
				break
			}
		}
	}

	for name, change := range pipelines {
		if _, found := find(t, "orders/3/7",
			strings.NewReader(change(line(1, `"orders"`, one, 3, 5, 9)))); len(found) != 1 {
			t.Errorf("%s: the search found %q, want 1 line", name, found)
		}
	}
}

func TestFormsOfALog(t *testing.T) {
	log := strings.Join(writtenLines(t), "\n") + "\n"
	log = strings.Repeat(log, 1+blockSize/len(log))
	array := "[" + strings.ReplaceAll(strings.TrimSpace(log), "\n", ",") + "]"
	forms := filestest.Forms(log)
	forms["array"], forms["pretty array"] = []byte(array), []byte(indented(array))

	var b bytes.Buffer
	z, _ := zstd.NewWriter(&b)
	for name, w := range map[string]io.WriteCloser{
		"gzip":   gzip.NewWriter(&b),
		"zstd":   z,
		"lz4":    lz4.NewWriter(&b),
		"snappy": s2.NewWriter(&b, s2.WriterSnappyCompat()),
	} {
		w.Write(forms["UTF-16BE"])
		w.Close()
		forms[name], _ = io.ReadAll(&b)
	}

	for name, form := range forms {
		file, followed := filepath.Join(t.TempDir(), "log"), ""
		os.WriteFile(file, form, 0o600)
		source, err := FollowFile(t.Context(), file, func(string) {})
		if err != nil {
			t.Fatal(err)
		}

		err = Each(Backlog(source), func(b Batch) error { followed += string(b.Lines); return nil })
		source.Close()
		if got, warnings := unwrapped(string(form)); got != log || followed != log || warnings != "" || err != nil {
			t.Errorf("%s: read %d and followed %d bytes, want the log's %d; got the warnings %q and the error %v, want none",
				name, len(got), len(followed), len(log), warnings, err)
		}
	}
}

// Wherever a line is cut, that is reported, and the next line is read.
func TestCutLines(t *testing.T) {
	l := writtenLines(t)[2]
	for n := len(linePrefix); n < len(l); n++ {
		for _, between := range []string{"\n", ""} {
			var u unwrapper
			var got []byte
			for line := range strings.SplitSeq(l[:n]+between+l, "\n") {
				got = u.appendEventsFromLine(got, []byte(line))
			}
			if string(got) != l+"\n" || u.unreadable != 1 {
				t.Fatalf("%q: got %d unreadable and %s, want 1 unreadable and the complete event",
					l[:n]+between, u.unreadable, got)
			}
		}
	}
}

// Text that only contains an audit line is not one. What cannot be read is reported.
func TestNotUnwrapped(t *testing.T) {
	l := writtenLines(t)[2]
	for input, want := range map[string]string{
		`{"client_id":` + asJSON(l) + `}`:                            "cannot be read",
		`{"payload":` + l + `}`:                                      "cannot be read",
		`{"log":` + asJSON("bad record: "+l) + `}`:                   "cannot be read",
		`{"log":` + asJSON("bad record:\n"+l) + `}`:                  "cannot be read",
		`{"log":` + asJSON(l+" is bad {}") + `}`:                     "cannot be read",
		`{"level":"info","time":"2026","message":` + asJSON(l) + `}`: "cannot be read",
		"\n" + l[:200]:                           "line 2 looks like an audit event, but is cut off",
		strings.Repeat("msg="+asJSON(l)+"\n", 3): "3 audit events cannot be read",
		strings.Repeat(`{"log":`, 50_000) + l + strings.Repeat("}", 50_000): "cannot be read",
		`{"MESSAGE":null}`:           "--all",
		`{"type":"share.ack","v":2}`: "newer version 2",
		"\xfd7zXZ\x00":               "xz -dc",
		"hello":                      "has no audit events",
	} {
		if got, warnings := unwrapped(input); got != "" || !strings.Contains(warnings, want) {
			t.Errorf("%.60q: got %.60q and the warnings %q, want no events and %q", input, got, warnings, want)
		}
	}
}

// Verification gets each line as it is, apart from wrapping and spacing, and also all that is no audit line.
func TestEachNumbered(t *testing.T) {
	l := writtenLines(t)[2]
	added := `{"added":1,` + l[1:]
	for input, want := range map[string][]string{
		indented("[" + l + "," + l + "]"):          {l, l},
		"[" + strings.Repeat(l+",", 299) + l + "]": slices.Repeat([]string{l}, 300),
		added + "\nother\n":                        {added, "other"},
		`{"v":1,` + "\n" + l + "\n" + `{"v":1`:     {`{"v":1,`, l, `{"v":1`},
	} {
		var got []string
		err := EachNumbered("-", strings.NewReader(input), func(line []byte, _ int64) {
			got = append(got, string(line))
		})
		if err != nil || !slices.Equal(got, want) {
			t.Errorf("EachNumbered(%.40q): got %.20q, %v, want %.20q", input, got, err, want)
		}
	}
}

func FuzzUnwrap(f *testing.F) {
	for _, change := range pipelines {
		f.Add([]byte(change(writtenLines(f)[0])))
	}

	f.Fuzz(func(t *testing.T, input []byte) {
		var u unwrapper
		var out []byte
		for line := range bytes.SplitSeq(input, []byte("\n")) {
			out = u.appendEventsFromLine(out, line)
		}
		for line := range bytes.Lines(out) {
			if !bytes.HasPrefix(line, linePrefix) || !bytes.HasSuffix(line, []byte("}\n")) {
				t.Errorf("unwrapped line: got %q, want the event prefix and a closing brace", line)
			}
		}
		newSearcher(Record{Topic: "orders"}, func([]byte) {}).searchBlock(out)
	})
}

func BenchmarkPipelines(b *testing.B) {
	for _, name := range []string{"=untouched", "=Docker", "sorted"} {
		log := strings.Repeat(through(writtenLines(b), pipelines[name]), 100)
		b.Run(name, func(b *testing.B) {
			b.SetBytes(int64(len(log)))
			for b.Loop() {
				NewSearch(Record{"orders", 3, 7}).Read(NewReader(strings.NewReader(log), nil))
			}
		})
	}
}
