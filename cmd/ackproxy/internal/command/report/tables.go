package report

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/term"
	"github.com/ackproxy/ackproxy/internal/inspect/findings"
	"github.com/ackproxy/ackproxy/internal/inspect/ledger"
	"github.com/ackproxy/ackproxy/internal/util/english"
)

// maxTableRows is how many rows of a table are printed without --all.
const maxTableRows = 20

// table has cells of text. The first columns have names, and the others are aligned to the right.
type table struct {
	title       string
	nameColumns int
	head        []string
	rows        [][]string
}

func (p *printer) printTable(t table) {
	widths := make([]int, len(t.head))
	for _, row := range append([][]string{t.head}, t.rows...) {
		for i, cell := range row {
			if len(row) > 1 { // a heading may run across the columns
				widths[i] = max(widths[i], utf8.RuneCountInString(cell))
			}
		}
	}

	format := func(row []string) string {
		var line strings.Builder
		for i, cell := range row {
			padding := strings.Repeat(" ", max(widths[i]-utf8.RuneCountInString(cell), 0))
			if i < t.nameColumns {
				line.WriteString(cell + padding + "  ")
			} else {
				line.WriteString(padding + cell + "  ")
			}
		}
		return strings.TrimRight(line.String(), " ")
	}

	if t.title != "" {
		fmt.Fprintf(p.w, "\n%s\n", p.look.Paint(term.Bold, t.title))
	}

	fmt.Fprintln(p.w, p.look.Paint(term.Dim, format(t.head)))
	for _, row := range t.rows {
		fmt.Fprintln(p.w, format(row))
	}
}

// dropEmptyColumns removes the named columns that have nothing but zeros and dashes.
func (t *table) dropEmptyColumns(heads ...string) {
	for _, head := range heads {
		i := slices.Index(t.head, head)
		if slices.ContainsFunc(t.rows, func(row []string) bool { return row[i] != "0" && row[i] != emptyCell }) {
			continue
		}
		t.head = slices.Delete(t.head, i, i+1)
		for r := range t.rows {
			t.rows[r] = slices.Delete(t.rows[r], i, i+1)
		}
	}
}

// emptyCell is a cell without a value.
const emptyCell = "-"

// truncatedNameCell returns a name that a client has chosen. One long name must not widen every row.
func truncatedNameCell(name string) string {
	const maxRunes = 60
	if runes := []rune(name); len(runes) > maxRunes {
		name = string(runes[:maxRunes/2]) + "..." + string(runes[len(runes)-maxRunes/2+3:])
	}
	return term.Visible(cmp.Or(name, emptyCell))
}

// topicCell tells a deleted topic from its successor, which has the same name.
func topicCell(t *findings.Topic) string {
	if t.Deleted {
		return truncatedNameCell(t.Topic) + " (deleted)"
	}
	return truncatedNameCell(t.Topic)
}

func numberCells(all ...int64) (cells []string) {
	for _, n := range all {
		cells = append(cells, english.GroupDigits(n))
	}
	return cells
}

func formatMillis(ms float64) string {
	return findings.FormatDuration(time.Duration(ms * float64(time.Millisecond)))
}

func holdTimeCells(h findings.Hold, times ...float64) (cells []string) {
	for _, ms := range times {
		if h.Records == 0 {
			cells = append(cells, emptyCell)
		} else {
			cells = append(cells, formatMillis(ms))
		}
	}
	return cells
}

// rowsWithMostFailures returns the rows to print, in their order: all, or else those with the most trouble.
func rowsWithMostFailures[Row any](p *printer, rows []Row, counts func(*Row) *ledger.Counts) []Row {
	if p.all || len(rows) <= maxTableRows {
		return rows
	}

	trouble := func(i int) int64 {
		c := counts(&rows[i])
		return c.Released + c.Rejected + c.Refused + c.Expired
	}

	order := make([]int, len(rows))
	for i := range order {
		order[i] = i
	}

	slices.SortStableFunc(order, func(a, b int) int {
		return cmp.Or(cmp.Compare(trouble(b), trouble(a)),
			cmp.Compare(counts(&rows[b]).Delivered, counts(&rows[a]).Delivered))
	})

	var shown []Row
	for _, i := range slices.Sorted(slices.Values(order[:maxTableRows])) {
		shown = append(shown, rows[i])
	}
	return shown
}

func (p *printer) printOmittedRowsNote(shown, all int) {
	if shown < all {
		fmt.Fprintf(p.w, "Shown: the %d of %s rows with the most deliveries that were not accepted. "+
			"--all shows all rows.\n",
			shown, english.GroupDigits(int64(all)))
	}
}

func (p *printer) printTables(r *findings.Report) {
	topics := rowsWithMostFailures(p, r.Topics, func(t *findings.Topic) *ledger.Counts { return &t.Counts })
	p.printTable(outcomeTable(topics))
	p.printOmittedRowsNote(len(topics), len(r.Topics))
	p.printTable(holdTimeTable(topics))
	pods := rowsWithMostFailures(p, r.Pods, func(p *findings.Pod) *ledger.Counts { return &p.Counts })
	p.printTable(podTable(pods))
	p.printOmittedRowsNote(len(pods), len(r.Pods))
}

func outcomeTable(topics []findings.Topic) table {
	t := table{
		title:       "Deliveries by topic",
		nameColumns: 2,
		head: []string{"group", "topic", "delivered", "accepted", "released", "rejected", "ack refused", "archived",
			"dead letters", "in flight", "lag"},
	}

	lagKnown := false
	for _, row := range topics {
		lag := emptyCell
		if row.Lag != nil {
			lag = english.GroupDigits(*row.Lag)
			lagKnown = true
		}
		counts := numberCells(row.Delivered, row.Accepted, row.Released, row.Rejected, row.Refused, row.GivenUp,
			row.DeadLettered, row.Held)
		t.rows = append(t.rows,
			slices.Concat([]string{truncatedNameCell(row.Group), topicCell(&row)}, counts, []string{lag}))
	}

	t.dropEmptyColumns("archived", "dead letters")
	if !lagKnown {
		t.dropEmptyColumns("lag")
	}
	return t
}

func holdTimeTable(topics []findings.Topic) table {
	t := table{
		title: "Hold times (from delivery to acknowledgement), and records accepted on their 1st, 2nd, 3rd or " +
			"a later delivery",
		nameColumns: 2,
		head: []string{"group", "topic", "lock", "median", "p99", "longest", "lock expired", "late ack", "1st", "2nd",
			"3rd", "later"},
	}

	for _, row := range topics {
		lock := emptyCell
		if row.LockMs > 0 {
			lock = formatMillis(float64(row.LockMs))
		}

		var accepted [4]int64
		for i, n := range row.AcceptedAtDelivery {
			accepted[min(i, len(accepted)-1)] += n
		}

		t.rows = append(t.rows,
			slices.Concat([]string{truncatedNameCell(row.Group), topicCell(&row), lock},
				holdTimeCells(row.Hold, row.Hold.P50Ms, row.Hold.P99Ms, row.Hold.MaxMs),
				numberCells(row.Expired, row.Late),
				numberCells(accepted[:]...)))
	}

	return t
}

func podTable(pods []findings.Pod) table {
	t := table{
		title:       "Deliveries by proxy and client",
		nameColumns: 3,
		head: []string{"group", "proxy", "client", "delivered", "accepted", "released", "rejected", "ack refused",
			"lock expired", "median hold", "p99 hold"},
	}

	for _, row := range pods {
		t.rows = append(t.rows,
			slices.Concat(
				[]string{truncatedNameCell(row.Group), truncatedNameCell(row.Proxy), truncatedNameCell(row.ClientID)},
				numberCells(row.Delivered, row.Accepted, row.Released, row.Rejected, row.Refused, row.Expired),
				holdTimeCells(row.Hold, row.Hold.P50Ms, row.Hold.P99Ms)))
	}
	return t
}

// printRecordRanges prints the list of --records.
func (p *printer) printRecordRanges(all []ledger.Range, kind string) {
	if len(all) == 0 {
		fmt.Fprintf(p.w, "The log has no %s records.\n", kind)
		return
	}

	t := table{
		nameColumns: 9,
		head: []string{"group", "topic/partition", "offsets", "cause", "time", "proxy", "client", "principal",
			"dead letter", "records"},
	}

	records := int64(0)
	for _, r := range all {
		offsets := strconv.FormatInt(r.First, 10)
		if r.Last > r.First {
			offsets += "-" + strconv.FormatInt(r.Last, 10)
		}

		principal := ""
		letter := emptyCell
		if r.Principal != nil {
			principal = *r.Principal
		}
		if r.DeadLetter {
			letter = "yes"
		}
		if kind == string(ledger.OutcomeSpooled) {
			letter = "spooled"
		}

		records += r.Last - r.First + 1
		t.rows = append(t.rows, []string{truncatedNameCell(r.Group),
			fmt.Sprintf("%s/%d", term.Visible(r.Topic), r.Partition), offsets, describeCause(&r),
			p.formatTime(r.Time), truncatedNameCell(r.Proxy), truncatedNameCell(r.ClientID),
			truncatedNameCell(principal), letter, english.GroupDigits(r.Last - r.First + 1)})
	}

	p.printTable(t)
	fmt.Fprintf(p.w, "\n%s in %s.\n",
		english.GroupedCount(records, "record"), english.GroupedCount(int64(len(all)), "range"))
}

// describeCause returns the cause of a range, with what limits or ends it.
func describeCause(r *ledger.Range) string {
	text := string(r.Cause)
	if r.AssumedLimit > 0 {
		text += fmt.Sprintf(" (uncertain: assumes a delivery limit of %d)", r.AssumedLimit)
	} else if r.Uncertain && r.Kind == ledger.OutcomeLost {
		text += " (uncertain)"
	}
	if r.ReplayedTo != "" {
		text += ", replayed to " + term.Visible(r.ReplayedTo)
	}
	return text
}
