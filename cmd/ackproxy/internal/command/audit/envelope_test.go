package audit

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/ackproxy/ackproxy/internal/auditformat/envelope"
)

func inEnvelopes(lines []string) (wrapped []string) {
	for _, line := range lines {
		wrapped = append(wrapped, string(envelope.Append(nil, []byte(line))))
	}
	return wrapped
}

// searchResponse returns envelopes as an index does: on one line, the newest first, and with the fields of a shipper.
func searchResponse(envelopes []string) []string {
	var hits []string
	for _, e := range slices.Backward(envelopes) {
		hits = append(hits,
			`{"_index":"pods","_source":{"time":"2026-01-13T00:00:00Z","level":"info",`+strings.TrimSpace(e[1:])+"}")
	}
	return []string{`{"took":1,"hits":{"hits":[` + strings.Join(hits, ",") + "]}}"}
}

func TestEnvelopes(t *testing.T) {
	t.Parallel()
	f := newFleet(t)
	lines := linesOf(stopped(workHours(f.start("a", "stdout", hour(0), nil), 0, 50))) // more than a reader's buffer
	for name, form := range map[string]func([]string) []string{
		"standard output": slices.Clone[[]string],
		"search response": searchResponse,
	} {
		t.Run(name, func(t *testing.T) {
			file := save(t, form(inEnvelopes(lines)))
			judged(t, "ok", file, f.key)
			if got := exported(t, file); !slices.Equal(got, lines) {
				t.Errorf("the export has %d events, want the %d original ones", len(got), len(lines))
			}
			judged(t, "missing", save(t, form(inEnvelopes(without(lines, lines[9:10])))), f.key)
			changed := slices.Clone(lines)
			changed[9] = edited(changed[9])
			judged(t, "changed", save(t, form(inEnvelopes(changed))), f.key)
		})
	}
}

func TestTornEnvelope(t *testing.T) {
	t.Parallel()
	lines := linesOf(stopped(workHours(newFleet(t).start("a", "stdout", hour(0), nil), 0, 2)))
	wrapped := inEnvelopes(lines)
	const at = 8 // after the first digest
	for _, length := range []int{5, 60, 400, len(wrapped[at]) - 5} {
		t.Run(fmt.Sprint(length), func(t *testing.T) {
			torn := append(slices.Clone(wrapped[:at]), wrapped[at][:length])
			if length > len(envelope.Start) {
				judged(t, "doubt torn", save(t, torn))
			}
			judged(t, "ok", save(t, slices.Concat(torn, wrapped[at:])))
			judged(t, "ok", save(t, slices.Concat(torn, lines[at:])))
		})
	}

	judged(t, "ok", save(t, slices.Concat(lines[:at], []string{lines[at][:400]}, wrapped[at:])))
}

func TestLostRunAmongOtherPods(t *testing.T) {
	f := newFleet(t)
	other := stopped(workHours(f.start("other", "stdout", hour(0), nil), 1, 12))
	first := stopped(workHours(f.start("billing", "stdout", hour(0), nil), 1, 3))
	second := stopped(workHours(f.start("billing", "stdout", hour(4), first), 5, 7))
	third := stopped(workHours(f.start("billing", "stdout", hour(8), second), 9, 11))
	export := func(lines []string) string { return save(t, searchResponse(inEnvelopes(lines))) }
	judged(t, "ok", export(linesOf(other, first, second, third)))
	judged(t, "ok", export(linesOf(other, second, third))) // as after the index's retention
	judged(t, "missing", export(linesOf(other, first, third)))
}
