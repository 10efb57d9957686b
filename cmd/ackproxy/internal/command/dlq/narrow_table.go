package dlq

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/term"
	"github.com/ackproxy/ackproxy/internal/util/english"
	"github.com/ackproxy/ackproxy/policy/dlq/redrive"
)

// This file prints the summary of "dlq inspect" for a terminal. Scripts get a column for each value instead.

const (
	narrowTableWidth = 120
	columnGap        = "  "
)

// printNarrowTable prints what identifies a row in columns, and the rest in lines below it.
func (i *inspection) printNarrowTable(out io.Writer, rows []redrive.Row) {
	now := time.Now()
	cells := [][]string{
		{"OPEN", "OLDEST OPEN", "DEAD-LETTER TOPIC", "FROM", "GROUP", "REASON", "LETTERS", "OLDEST", "NEWEST"},
	}
	for _, r := range rows {
		cells = append(cells, []string{
			formatOpenColumn(&r), formatAge(now, r.OldestOpen),
			term.Visible(r.DLQ), visibleOrDash(r.Topic), visibleOrDash(r.Group), visibleOrDash(r.Reason),
			fmt.Sprint(r.Letters), formatAge(now, r.Oldest), formatAge(now, r.Newest),
		})
	}

	widths := fitColumnWidths(cells)
	printCells(out, cells[0], widths)
	for n, r := range rows {
		printCells(out, cells[n+1], widths)
		printIndented(out, strings.Join(i.describeRow(&r), ", "))
		if r.Mixed || r.Template != "" {
			printIndented(out, "message: "+formatMessageColumn(&r))
		}
	}
}

func (i *inspection) describeRow(r *redrive.Row) []string {
	facts := []string{
		"in the " + formatStorageColumn(r.Where, r.Cluster, r.Refused),
		"payload " + visibleOrDash(r.Payload),
		english.Count(r.IDs, "id"),
		english.Count(r.Bytes, "byte"),
		english.Count(r.MaxHops, "hop"),
	}
	if i.historyUnknown {
		return append(facts, "not known whether replayed, accepted or discarded")
	}

	if r.Unconfirmed > 0 {
		facts = append(facts, fmt.Sprint(r.Unconfirmed, " unconfirmed"))
	}
	if r.Returned > 0 {
		facts = append(facts, fmt.Sprintf("%d replayed to %s", r.Returned, term.Visible(r.ReturnedTo)))
	} else {
		facts = append(facts, "none replayed")
	}
	if r.Accepted > 0 {
		facts = append(facts, fmt.Sprint(r.Accepted, " accepted later"))
	}
	if r.Discarded > 0 {
		facts = append(facts, fmt.Sprint(r.Discarded, " discarded"))
	}
	return facts
}

// fitColumnWidths narrows the widest columns until the table fits.
func fitColumnWidths(cells [][]string) []int {
	widths := make([]int, len(cells[0]))
	for _, row := range cells {
		for column, text := range row {
			widths[column] = max(widths[column], utf8.RuneCountInString(text))
		}
	}

	total := len(columnGap) * (len(widths) - 1)
	for _, width := range widths {
		total += width
	}
	for ; total > narrowTableWidth; total-- {
		widths[slices.Index(widths, slices.Max(widths))]--
	}
	return widths
}

func printCells(out io.Writer, row []string, widths []int) {
	var padded []string
	for column, text := range row {
		padded = append(padded, fmt.Sprintf("%-*s", widths[column], cutMiddle(text, widths[column])))
	}
	fmt.Fprintln(out, strings.TrimRight(strings.Join(padded, columnGap), " "))
}

// cutMiddle keeps both ends, because long names often differ only at one of them.
func cutMiddle(text string, width int) string {
	const mark = "..."
	runes := []rune(text)
	if len(runes) <= width {
		return text
	}
	head := (width - len(mark)) / 2
	tail := width - len(mark) - head
	return string(runes[:head]) + mark + string(runes[len(runes)-tail:])
}

// printIndented breaks a long text at spaces, and a long word anywhere.
func printIndented(out io.Writer, text string) {
	const indent = "    "
	const room = narrowTableWidth - len(indent)
	rest := []rune(text)
	for len(rest) > room {
		end := room
		for end > 0 && rest[end] != ' ' {
			end--
		}
		if end == 0 {
			end = room
		}
		fmt.Fprintln(out, indent+string(rest[:end]))
		rest = []rune(strings.TrimLeft(string(rest[end:]), " "))
	}
	fmt.Fprintln(out, indent+string(rest))
}
