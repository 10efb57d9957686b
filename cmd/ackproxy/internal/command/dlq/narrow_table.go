package dlq

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/ackproxy/ackproxy/internal/util/english"
	"github.com/ackproxy/ackproxy/policy/dlq/redrive"
)

// This file prints the summary of "dlq inspect" for a terminal. Scripts get a column for each value instead.

const (
	narrowTableWidth = 120
	columnGap        = "  "
)

// nameColumns is the number of columns that nameCells fills. Only these are ever cut.
const nameColumns = 4

// printNarrowTable prints what is open in columns, and the rest in lines below each row.
func printNarrowTable(out io.Writer, rows []redrive.Row) {
	now := time.Now()
	ifRetries := newRetryCellFilter(rows)
	cells := [][]string{slices.Concat(
		[]string{"DEAD-LETTER TOPIC", "SOURCE TOPIC", "GROUP", "REASON", "FAILED", "OPEN", "UNCONFIRMED"},
		ifRetries("SCHEDULED"), []string{"AGE OF OLDEST OPEN"})}
	for _, r := range rows {
		cells = append(cells, slices.Concat(nameCells(&r), []string{fmt.Sprint(r.Records.Failed)},
			stateCells(&r, r.Records.Open, r.Records.Unconfirmed), ifRetries(stateCells(&r, r.Scheduled)...),
			[]string{formatAge(now, r.OldestOpen)}))
	}

	widths := fitColumnWidths(cells)
	printCells(out, cells[0], widths)
	for n, r := range rows {
		printCells(out, cells[n+1], widths)
		if r.Mixed || r.Template != "" {
			printIndented(out, "Message: "+formatMessageColumn(&r))
		}
		printIndented(out, strings.Join(describeRow(&r, now), " "))
	}
}

// describeRow returns sentences about what the columns leave out. It is silent about what is usual.
func describeRow(r *redrive.Row, now time.Time) []string {
	sentences := []string{"The newest failed " + formatAge(now, r.Newest) + " ago."}
	if closed := describeClosedRecords(r); len(closed) > 0 {
		sentences = append(sentences, english.JoinWithAnd(closed)+".")
	}

	for _, phrase := range describeRetries(r, now) {
		sentences = append(sentences, english.Capitalize(phrase)+".")
	}
	if r.Records.Failed == 0 {
		sentences = append(sentences, "These records have other dead letters too, and are counted in those rows.")
	}
	if r.MaxHops > 1 {
		sentences = append(sentences, "Some failed again after a replay.")
	}
	if lacksPayload(r.Payload, r.Bytes == 0) {
		sentences = append(sentences, "The dead letters have no payload, so a replay reads the source topic.")
	}
	if r.Where == redrive.InSpool {
		sentences = append(sentences, "The dead letters are in the "+formatStorageColumn(r.Where, r.Cluster, r.Refused)+".")
	}
	return sentences
}

func describeClosedRecords(r *redrive.Row) (phrases []string) {
	add := func(n int, outcome string) {
		if n > 0 {
			phrases = append(phrases, fmt.Sprint(n, english.OneOrMany(n, " was ", " were "), outcome))
		}
	}

	add(r.Records.Replayed, "replayed to "+english.NamedList("topic", strings.Split(r.ReturnedTo, ","), maxCommands))
	add(r.Records.Discarded, "discarded")
	add(r.Records.Accepted, "accepted later")
	return phrases
}

// fitColumnWidths narrows the widest columns of names until the table fits.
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
		widths[slices.Index(widths, slices.Max(widths[:nameColumns]))]--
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
