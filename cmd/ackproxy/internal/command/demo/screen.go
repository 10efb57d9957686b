package demo

import (
	"context"
	"io"
	"os"
	"strings"
	"time"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/term"
	"github.com/ackproxy/ackproxy/internal/util/contexts"
	"github.com/ackproxy/ackproxy/internal/util/english"
)

// drawEvery is the time between two frames.
const drawEvery = 200 * time.Millisecond

type (
	style  = term.Style
	glyphs = term.Glyphs
	look   = term.Theme
)

const (
	plain  = term.Plain
	bold   = term.Bold
	dim    = term.Dim
	red    = term.Red
	green  = term.Green
	yellow = term.Yellow
	cyan   = term.Cyan
	alarm  = term.Alarm
)

// span is text in one style. A line is a list of spans.
type (
	span struct {
		style style
		text  string
	}
	line []span
)

func plainSpan(s string) span { return span{style: plain, text: s} }

// Screen draws the demo on a terminal, always in the same place.
type Screen struct {
	w     io.Writer
	size  func() (columns, rows int)
	look  look
	drawn int // number of lines that were drawn last
}

// NewScreen returns a screen for a terminal. getenv provides NO_COLOR and the locale, which decides whether to use box
// characters.
func NewScreen(terminal *os.File, getenv func(string) string) *Screen {
	return &Screen{w: terminal, size: func() (int, int) {
		return term.Size(terminal)
	}, look: term.DetectTheme(true, getenv)}
}

// redrawUntilDone draws frames until ctx is cancelled, and then clears the last one.
func (s *Screen) redrawUntilDone(ctx context.Context, frame func(columns, rows int, l look) []line) {
	io.WriteString(s.w, "\x1b[?25l")
	for {
		columns, rows := s.size()
		s.drawFrame(frame(columns-1, rows-1, s.look), columns-1, rows-1)
		if contexts.Sleep(ctx, drawEvery) != nil {
			break
		}
	}
	s.drawFrame(nil, 0, 0)
	io.WriteString(s.w, "\x1b[?25h")
}

// drawFrame replaces the last frame. It uses a single write to avoid flicker.
func (s *Screen) drawFrame(lines []line, columns, rows int) {
	var b strings.Builder
	if s.drawn > 0 {
		b.WriteString("\r\x1b[" + english.GroupDigits(int64(s.drawn)) + "A")
	}

	lines = lines[:min(len(lines), max(rows, 0))]
	for _, l := range lines {
		b.WriteString(l.render(s.look.Color, columns))
		b.WriteString("\x1b[K\n")
	}

	b.WriteString("\x1b[J")
	s.drawn = len(lines)
	io.WriteString(s.w, b.String())
}

// render returns the styled line, cut off at columns.
func (l line) render(color bool, columns int) string {
	var b strings.Builder
	for _, p := range l {
		t := []rune(p.text)
		t = t[:min(len(t), columns)]
		columns -= len(t)
		b.WriteString(look{Color: color}.Paint(p.style, string(t)))
	}
	return b.String()
}
