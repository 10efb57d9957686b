package demo

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/ackproxy/ackproxy/internal/util/english"
)

// column is one column of a table.
type column struct {
	title string
	right bool // align right, for numbers
	width int  // minimum width
}

// formatTable returns the lines of a table: the titles, a rule and the rows.
func formatTable(columns []column, rows []line, g glyphs) []line {
	widths := make([]int, len(columns))
	head := make(line, len(columns))
	for i, c := range columns {
		head[i] = span{style: dim, text: c.title}
		widths[i] = max(c.width, utf8.RuneCountInString(c.title))
		for _, r := range rows {
			widths[i] = max(widths[i], utf8.RuneCountInString(r[i].text))
		}
	}

	rules := make([]string, len(widths))
	for i, w := range widths {
		rules[i] = strings.Repeat(g.Across, w)
	}

	lines := []line{formatTableRow(columns, widths, head, g), {
		span{style: dim, text: " " + strings.Join(rules, g.Across+g.Cross+g.Across)},
	}}
	for _, r := range rows {
		lines = append(lines, formatTableRow(columns, widths, r, g))
	}
	return lines
}

func formatTableRow(columns []column, widths []int, cells line, g glyphs) line {
	l := line{plainSpan(" ")}
	for i, c := range cells {
		if i > 0 {
			l = append(l, span{style: dim, text: " " + g.Down + " "})
		}
		gap := plainSpan(strings.Repeat(" ", widths[i]-utf8.RuneCountInString(c.text)))
		if columns[i].right {
			l = append(l, gap, c)
		} else {
			l = append(l, c, gap)
		}
	}

	return l
}

var (
	carriers = []string{"share_fetch", "share_acknowledge"}
	ackTypes = []string{"accept", "release", "reject"}
)

// verdictLabels has other words for some verdicts: "reject, accepted" would look like a contradiction.
var verdictLabels = map[string]string{"accepted": "ok"}

func verdictLabel(verdict string) string { return cmp.Or(verdictLabels[verdict], verdict) }

// ackTable returns the table of acknowledgements: what consumers asked, what the broker responded, and how often, by
// carrier. An extra column has bars, unless maxBarWidth is 0.
func ackTable(counts map[row]int64, maxBarWidth int, g glyphs) []line {
	columns := []column{
		{title: "topic"},
		{title: "consumer sent"},
		{title: "broker response"},
		{title: "ShareFetch", right: true},
		{title: "ShareAcknowledge", right: true},
	}

	sums := map[row]int64{}
	top := int64(1)
	for r, n := range counts {
		r.carrier = ""
		sums[r] += n
		top = max(top, sums[r])
	}

	if maxBarWidth > 0 {
		columns = append(columns, column{width: maxBarWidth})
	}

	var lines []line
	last := ""
	for _, r := range sortedAckRows(sums) {
		l := line{{bold, r.topic}, {ackTypeStyle(r.kind), r.kind}, {verdictStyle(r.verdict), verdictLabel(r.verdict)}}
		if r.topic == last {
			l[0].text = "" // same topic as in the row above
		}

		last = r.topic
		for _, carrier := range carriers {
			by := r
			by.carrier = carrier
			l = append(l, countCell(counts[by]))
		}

		if maxBarWidth > 0 {
			l = append(l, span{
				style: ackTypeStyle(r.kind),
				text:  strings.Repeat(g.Full, int((sums[r]*int64(maxBarWidth)+top-1)/top)),
			})
		}
		lines = append(lines, l)
	}

	return formatTable(columns, lines, g)
}

// sortedAckRows returns the rows to show. The usual rows are always there, so that the table keeps its shape.
func sortedAckRows(counts map[row]int64) []row {
	all := map[row]bool{}
	for _, topic := range topicNames {
		for _, kind := range ackTypes {
			all[row{group: group, topic: topic, kind: kind, verdict: "accepted"}] = true
		}
		all[row{group: group, topic: topic, kind: "accept", verdict: "refused"}] = true // from the latecomer
	}

	for r := range counts {
		all[r] = true
	}

	return slices.SortedFunc(maps.Keys(all), func(a, b row) int {
		return cmp.Or(cmp.Compare(a.topic, b.topic), compareByListPosition(ackTypes, a.kind, b.kind),
			cmp.Compare(a.verdict, b.verdict), cmp.Compare(a.group, b.group))
	})
}

// compareByListPosition compares by position in list. Values that are not in the list come last.
func compareByListPosition(list []string, a, b string) int {
	return cmp.Or(cmp.Compare(uint(slices.Index(list, a)), uint(slices.Index(list, b))), cmp.Compare(a, b))
}

func ackTypeStyle(kind string) style {
	switch kind {
	case "accept":
		return green
	case "release":
		return yellow
	case "reject":
		return red
	}
	return alarm
}

func verdictStyle(verdict string) style {
	if verdict == "accepted" {
		return plain
	}
	return alarm
}

// countCell formats a number for a table; 0 becomes a dash.
func countCell(n int64) span {
	if n == 0 {
		return span{style: dim, text: "-"}
	}
	return plainSpan(english.GroupDigits(n))
}
