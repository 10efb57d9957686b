package demo

import (
	"strings"
	"testing"
	"time"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/term"
	"github.com/ackproxy/ackproxy/internal/util/english"
)

func TestScreenStaysInPlace(t *testing.T) {
	t.Parallel()
	var b strings.Builder
	s := &Screen{w: &b}
	s.drawFrame([]line{{plainSpan("one")}, {plainSpan("two and more")}, {plainSpan("three")}}, 7, 2)

	if want := "one\x1b[K\ntwo and\x1b[K\n\x1b[J"; b.String() != want {
		t.Errorf("%q, want %q", b.String(), want)
	}

	b.Reset()
	s.drawFrame(nil, 0, 0)
	if want := "\r\x1b[2A\x1b[J"; b.String() != want {
		t.Errorf("%q, want %q", b.String(), want)
	}
}

func TestColorTakesNoRoom(t *testing.T) {
	t.Parallel()
	l := line{{green, "abc"}, plainSpan("def"), {red, "ghi"}}
	if got, want := l.render(true, 5), "\x1b[32mabc\x1b[0mde"; got != want {
		t.Errorf("%q, want %q", got, want)
	}
	if got := l.render(false, 100); got != "abcdefghi" {
		t.Errorf("without colour: got %q, want abcdefghi", got)
	}
}

// The table keeps its shape, fits into 80 columns, and also shows unexpected rows.
func TestTable(t *testing.T) {
	t.Parallel()
	none := ackTable(nil, 0, term.Box)
	some := ackTable(map[row]int64{
		{group, "orders", "share_fetch", "accept", "accepted"}: 1234567,
		{group, "orders", "share_fetch", "release", "unknown"}: 2,
	}, 0, term.Box)
	if len(some) != len(none)+1 {
		t.Errorf("table rows: got %d when empty and %d when filled, want one more", len(none), len(some))
	}

	width := len([]rune(none[0].render(false, 1000)))
	for _, l := range append(none, some...) {
		if n := len([]rune(l.render(false, 1000))); n > 79 || n != width {
			t.Errorf("%d columns, not %d: %s", n, width, l.render(false, 1000))
		}
	}

	var b strings.Builder
	for _, l := range some {
		b.WriteString(l.render(false, 100) + "\n")
	}

	for _, want := range []string{"consumer sent │ broker response │",
		"accept        │ ok              │  1,234,567 │", "release       │ unknown         │          2 │",
		"reject        │ ok "} {
		if !strings.Contains(b.String(), want) {
			t.Errorf("no %q in\n%s", want, &b)
		}
	}
}

// Even on a small screen, refusals and actions of policies are shown. The latest events follow if there is room.
func TestEvents(t *testing.T) {
	t.Parallel()
	tl, lines := played()
	outcome(tl, append(lines, auditLine(lateName, "orders", 0, 2, 2, "accept", "share_acknowledge", "refused"),
		auditLine("id1", "orders", 0, 8, 8, "accept", "share_fetch", "accepted"),
		auditLine("id1", "orders", 0, 9, 9, "accept", "share_fetch", "accepted")))

	s := tl.snapshot()
	for room, want := range map[int]string{0: "2 4", 3: "2 4 9", 4: "2 4 8 9", 100: "2 4 0–3 4 4 2 8 9"} {
		var offsets []string
		for _, l := range eventLines(&s, room, term.Box)[1:] {
			offsets = append(offsets, strings.Fields(l.render(false, 100))[3])
		}
		if got := strings.Join(offsets, " "); got != want {
			t.Errorf("%d lines: offsets %s, want %s", room, got, want)
		}
	}

	first := eventLines(&s, 0, term.Box)[1].render(false, 79)
	if want := " latecomer accept  orders/0 2            → refused INVALID_RECORD_STATE"; !strings.HasPrefix(first,
		want) {
		t.Errorf("%q, want %q", first, want)
	}
}

func TestRates(t *testing.T) {
	t.Parallel()
	var h ackRateHistory
	at := time.Unix(0, 0)
	for i := range int64(100) {
		h.add(sample{at: at.Add(time.Duration(i) * drawEvery), total: i * 20})
	}

	if r := h.acksPerSecond(); r < 99 || r > 101 {
		t.Errorf("%v a second, 100 wanted", r)
	}
	if len(h.samples) > 12 || len(h.chart) != chartLength {
		t.Errorf("got %d samples and %d columns, want at most 12 and chartLength", len(h.samples), len(h.chart))
	}
	if p := h.sparkline(term.ASCII); p != strings.Repeat("#", chartLength) {
		t.Errorf("chart: got %q, want only full bars", p)
	}
}

// The last frame before the end has the comparison.
func TestScreenShowsARun(t *testing.T) {
	t.Parallel()
	var b strings.Builder
	s := &Screen{w: &b, size: func() (int, int) { return 120, 40 }, look: look{Glyphs: term.Box}}
	perform(t, Options{Records: 300, Members: 2, Brokers: 1, Once: true, Screen: s, Page: "http://page/"})
	for _, want := range []string{"\x1b[?25l", "ackproxy demo", "http://page/", "ShareAcknowledge", "members sent",
		"dead letters in dlq.demo", "\x1b[?25h"} {
		if !strings.Contains(b.String(), want) {
			t.Errorf("never drawn: %q", want)
		}
	}
}

func TestNumbers(t *testing.T) {
	t.Parallel()
	for n, want := range map[int64]string{
		0:       "0",
		999:     "999",
		1000:    "1,000",
		1234567: "1,234,567",
		-1000:   "-1,000",
		-100:    "-100",
	} {
		if got := english.GroupDigits(n); got != want {
			t.Errorf("GroupDigits(%d): got %s, want %s", n, got, want)
		}
	}
}
