package demo

import (
	"fmt"
	"io"
	"math"
	"slices"
	"time"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/term"
	"github.com/ackproxy/ackproxy/internal/util/english"
)

// summaryWidth is the width for the headers of a dead letter, in columns.
const summaryWidth = 100

// Report has the parts of the summary that a Result does not have.
type Report struct {
	Played  bool // records were produced, so there is a Result
	Members int
	Took    time.Duration
	Notes   []string // problems during the demo
	snapshot
}

func (d *demo) buildReport() Report {
	s := d.tally.snapshot()
	d.notes.mu.Lock()
	defer d.notes.mu.Unlock()
	d.tally.mu.Lock()
	defer d.tally.mu.Unlock()
	return Report{
		Members:  len(d.members),
		Took:     time.Since(d.startedAt),
		Notes:    slices.Concat(d.notes.list, d.tally.problems),
		snapshot: s,
	}
}

// WriteText writes a readable summary. getenv is used as in NewScreen.
func (r Result) WriteText(w io.Writer, rep Report, terminal bool, getenv func(string) string) error {
	l := term.DetectTheme(terminal, getenv)
	lines := []line{
		{plainSpan(fmt.Sprintf(" %s, delivered %s to %s in %s",
			english.GroupedCount(r.Records, "record"), english.GroupedCount(r.Deliveries, "time"),
			english.Count(rep.Members, "member"), rep.Took.Round(100*time.Millisecond)))},
		{},
	}

	lines = append(lines, ackTable(rep.rows, 0, l.Glyphs)...)
	lines = append(lines, line{})
	lines = append(lines, formatTable([]column{
		{},
		{title: "accept", right: true},
		{title: "release", right: true},
		{title: "reject", right: true},
	},
		[]line{ackCountsRow("members sent", r.Client), ackCountsRow("audit log has", r.Acks)}, l.Glyphs)...)

	lines = append(lines, line{},
		problemCountLine(r.Unaudited, "acknowledgements missing from the audit log"),
		problemCountLine(r.Invented, "acknowledgements in the audit log that no member sent"),
		problemCountLine(r.Escapes, "responses in which the proxy failed to replace a broker's address with its own"),
		problemCountLine(r.Verdicts.Unknown, "acknowledgements without the broker's response"),
		problemCountLine(r.Unlettered, "rejected records without a dead letter"), line{})

	lines = append(lines, eventLines(&rep.snapshot, 0, l.Glyphs)...)
	lines = append(lines, line{})
	lines = append(lines, rep.retriedJob.lines()...)
	lines = append(lines, deadLetterLines(&rep.snapshot, summaryWidth, math.MaxInt)...)
	lines = append(lines, line{})
	if r.Match {
		lines = append(lines, line{{green, " The audit log is right about every record."}})
	} else {
		lines = append(lines, line{{alarm, " The audit log does not match what the members did."}})
	}

	for _, each := range lines {
		if _, err := fmt.Fprintln(w, each.render(l.Color, 1<<20)); err != nil {
			return err
		}
	}
	return nil
}

func ackCountsRow(who string, c Types) line {
	return line{plainSpan(who), countCell(c.Accept), countCell(c.Release), countCell(c.Reject)}
}

// problemCountLine returns a line with a number that should be 0.
func problemCountLine(n int64, label string) line {
	s := plain
	if n > 0 {
		s = alarm
	}
	return line{{s, fmt.Sprintf(" %6s %s", english.GroupDigits(n), label)}}
}
