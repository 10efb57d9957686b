package source

import (
	"bytes"
	"fmt"
	"io"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/iotest"
	"time"

	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// find searches a log. It returns the lines about the record, without those about the log itself.
func find(t *testing.T, record string, log io.Reader) (*Search, []string) {
	t.Helper()
	r, err := ParseRecord(record)
	if err != nil {
		t.Fatal(err)
	}

	l := NewSearch(r)
	if err := l.Read(NewReader(log, nil)); err != nil {
		t.Fatal(err)
	}

	var lines []string
	for _, line := range l.Lines() {
		if !bytes.Contains(line, []byte(event.TypeControl)) {
			lines = append(lines, string(line))
		}
	}
	return l, lines
}

// The search finds the same lines as parsing the whole log.
func TestFindsWhatTheAuditWrites(t *testing.T) {
	files, err := filepath.Glob("../../../policy/audit/testdata/*.jsonl")
	if err != nil || len(files) == 0 {
		t.Fatalf("sample logs: got %v, %v, want at least one file", files, err)
	}

	tried := 0
	for _, file := range files {
		log, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}

		for line := range bytes.Lines(log) {
			e, err := event.Parse(line)
			if err != nil {
				t.Fatal(err)
			}

			for _, r := range e.Ack.Asked {
				if e.Type != "share.ack" || r.First < 0 || r.Last < r.First {
					continue
				}

				tried++
				for _, offset := range []event.Offset{r.First, r.Last} {
					record := fmt.Sprintf("%s/%d/%d", e.Target.TopicID, e.Target.Partition, offset)
					if _, found := find(t, record, bytes.NewReader(line)); len(found) != 1 {
						t.Errorf("%s is not found in %s", record, line)
					}
				}

				if far := int64(math.MaxInt64 - 5); r.Last < event.Offset(far) {
					if _, found := find(t, fmt.Sprintf("%s/%d/%d", e.Target.TopicID, e.Target.Partition, far),
						bytes.NewReader(line)); len(found) != 0 {
						t.Errorf("%d is found in %s", far, line)
					}
				}
			}
		}
	}

	if tried < 10 {
		t.Errorf("ranges tried: got %d, want at least 10", tried)
	}
}

// line returns an audit line with its time in seconds.
func line(seq int, topic, id string, partition, first, last int) string {
	ms, when := time.Date(2026, 1, 15, 9, 21, seq, 0, time.UTC).UnixMilli(), ""
	for shift := 45; shift >= 0; shift -= 5 {
		when += string("0123456789ABCDEFGHJKMNPQRSTVWXYZ"[ms>>shift&31])
	}
	return fmt.Sprintf(`{"v":1,"type":"share.acquire","id":"%s0000000000000000","stream":{"id":"s/1","seq":%d},"target":{"topic":%s,"topic_id":"%s","partition":%d},`+
		`"lease":{"ranges":[{"first":%d,"last":%d,"count":1}]}}`, when, seq, topic, id, partition, first, last)
}

const (
	one = "EREREREREREREREREREREQ"
	two = "IiIiIiIiIiIiIiIiIiIiIg"
)

func TestFinds(t *testing.T) {
	hit, miss := line(1, `"orders"`, one, 3, 5, 9), line(2, `"orders"`, one, 3, 10, 10)
	unnamed, foreign := line(3, "null", one, 3, 7, 7), line(4, "null", two, 3, 7, 7)
	long := strings.Repeat("x", 3*blockSize)
	for name, c := range map[string]struct {
		log  string
		want []string
	}{
		"one":               {hit + "\n" + miss + "\n", []string{hit}},
		"another partition": {line(1, `"orders"`, one, 30, 5, 9) + "\n", nil},
		"another topic": {line(1, `"orders2"`, one, 3, 5, 9) + "\n" +
			line(1, `"my.orders"`, one, 3, 5, 9) + "\n", nil},
		"no line end":               {miss + "\n" + hit, []string{hit}},
		"behind something":          {"2026-01-15T09:21:00Z [pod/a] " + hit + "\r\nlistening\n\n{}\n", []string{hit}},
		"unnamed, named later":      {unnamed + "\n" + foreign + "\n" + miss + "\n", []string{unnamed}},
		"unnamed for good":          {unnamed + "\n", nil},
		"behind a line without end": {long + "\n" + hit + "\n", []string{hit}},
		"in a line without end":     {long + hit + "\n" + miss + "\n", nil},
		"more than a block before it": {strings.Repeat(miss+"\n", 2*blockSize/len(miss)) + hit + "\n" +
			strings.Repeat(miss+"\n", 2*blockSize/len(miss)), []string{hit}},
	} {
		t.Run(name, func(t *testing.T) {
			if _, got := find(t, "orders/3/7", strings.NewReader(c.log)); !slices.Equal(got, c.want) {
				t.Errorf("found lines: got %q\nwant %q", got, c.want)
			}
			if len(c.log) > blockSize {
				return
			}
			if _, got := find(t, "orders/3/7",
				iotest.OneByteReader(strings.NewReader(c.log))); !slices.Equal(got, c.want) {
				t.Errorf("byte by byte %q\nwant %q", got, c.want)
			}
		})
	}

	if _, got := find(t, one+"/3/7", strings.NewReader(hit+"\n"+unnamed+"\n"+foreign)); len(got) != 2 {
		t.Errorf("lines found by topic id: got %q, want 2", got)
	}
}

// A gap in a stream concerns a group even if that stream never knew the topic's name.
func TestStreamsOfUnnamedLines(t *testing.T) {
	of := func(stream, group, line string) string {
		return strings.NewReplacer("s/1", stream, `"target":{`, `"target":{"group":"`+group+`",`).Replace(line) + "\n"
	}
	log := of("s/2", "billing", line(1, "null", one, 3, 20, 20)) +
		of("s/3", "billing", line(1, "null", two, 3, 20, 20)) +
		of("s/1", "billing", line(1, `"orders"`, one, 3, 5, 9))
	search, _ := find(t, "orders/3/7", strings.NewReader(log))
	if streams := search.GroupStreams()["billing"]; len(streams) != 2 || !streams["s/2"] {
		t.Errorf("streams of billing: got %v, want 2, including s/2", streams)
	}
}

// A missing file leaves a hole, in whatever order the others are read. Other streams have none.
func TestHoles(t *testing.T) {
	var lines []string
	for seq := range 60 {
		lines = append(lines, line(seq, `"orders"`, one, 3, seq, seq))
	}

	l := NewSearch(Record{"orders", 3, 7})
	for _, part := range [][]string{lines[40:], lines[:10], lines[10:30], lines[5:12]} {
		if err := l.Read(NewReader(strings.NewReader(strings.Join(part, "\n")), nil)); err != nil {
			t.Fatal(err)
		}
	}

	if err := l.Read(NewReader(strings.NewReader(strings.ReplaceAll(lines[50], "s/1", "s/2")), nil)); err != nil {
		t.Fatal(err)
	}

	holes := l.Holes()
	if len(holes) != 1 || holes[0].Stream != "s/1" || holes[0].What != `10 events of proxy "s" (run "1")` ||
		holes[0].From.Second() != 29 || holes[0].To.Second() != 40 {
		t.Errorf("holes: got %+v, want 10 events of s/1 from second 29 to 40", holes)
	}
	if s := l.Streams(); len(s) != 2 || s[0].From.Second() != 0 || s[0].To.Second() != 59 {
		t.Errorf("streams: got %v, want 2, the first from second 0 to 59", s)
	}
}

func TestParseRecord(t *testing.T) {
	for text, want := range map[string]string{
		"orders/3/1048":                 "orders/3/1048",
		"a.b-c_d/0/0":                   "a.b-c_d/0/0",
		"orders-0@0":                    "orders/0/0",
		"eu-1-orders-12@7":              "eu-1-orders/12/7",
		"orders@7":                      "",
		"-0@0":                          "",
		"":                              "",
		"orders":                        "",
		"orders/3":                      "",
		"/3/4":                          "",
		"orders/-1/4":                   "",
		"orders/3/4x":                   "",
		"orders/3/4/5":                  "",
		"orders/3/99999999999999999999": "",
		"a/b/3/4":                       "",
		"orders/ 3/4":                   "",
	} {
		r, err := ParseRecord(text)
		if err == nil && r.String() != want || err != nil && want != "" {
			t.Errorf("ParseRecord(%q): got %v, %v, want %q", text, r, err, want)
		}
	}
}

func TestReadErrors(t *testing.T) {
	l := NewSearch(Record{"orders", 3, 7})
	if err := l.Read(NewReader(io.MultiReader(strings.NewReader(line(1, `"orders"`, one, 3, 5, 9)),
		iotest.ErrReader(io.ErrClosedPipe)), nil)); err != io.ErrClosedPipe || len(l.Lines()) != 1 {
		t.Errorf("Read: got %v and %d lines, want io.ErrClosedPipe and 1 line", err, len(l.Lines()))
	}
}

func BenchmarkRead(b *testing.B) {
	var log strings.Builder
	for seq := range 60 {
		log.WriteString(line(seq, `"orders"`, one, 3, seq, seq) + "\n")
	}
	text := strings.Repeat(log.String(), 1000)
	b.SetBytes(int64(len(text)))
	for b.Loop() {
		NewSearch(Record{"orders", 3, 100}).Read(NewReader(strings.NewReader(text), nil))
	}
}
