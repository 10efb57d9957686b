package story

import (
	"bytes"
	"math/rand/v2"
	"os"
	"reflect"
	"slices"
	"testing"

	"github.com/ackproxy/ackproxy/policy/audit/event"
)

func goldenLines(t testing.TB) (lines [][]byte) {
	for _, name := range []string{"golden", "edits"} {
		text, err := os.ReadFile("../../../policy/audit/testdata/" + name + ".jsonl")
		if err != nil {
			t.Fatal(err)
		}
		lines = slices.AppendSeq(lines, bytes.Lines(text))
	}
	return lines
}

// Both decoders read the same from real lines. Lines that are cut off are refused, and damaged ones cause no panic.
func TestDecodersAgree(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 1))
	for _, line := range goldenLines(t) {
		want, _ := event.Parse(line)
		reused := bytes.Clone(line)
		got, err := Parse(reused)
		if clear(reused); err != nil || !reflect.DeepEqual(&got.Event, want) {
			t.Fatalf("Parse: error %v\n got %+v\nwant %+v", err, got, want)
		}

		for n := range len(line) - 1 {
			if _, err := Parse(line[:n]); err == nil {
				t.Fatalf("Parse accepted the truncated event %s, want an error", line[:n])
			}
			copy(reused, line)
			reused[n] = "\"\\{}[],:0-en\xff"[r.IntN(13)]
			Parse(reused)
		}
	}
}

func BenchmarkDecoders(b *testing.B) {
	line := goldenLines(b)[2]
	for name, parse := range map[string]func(){"story": func() { Parse(line) }, "event": func() { event.Parse(line) }} {
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				parse()
			}
		})
	}
}
