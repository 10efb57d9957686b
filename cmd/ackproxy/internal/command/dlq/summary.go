package dlq

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/term"
	"github.com/ackproxy/ackproxy/internal/util/english"
	"github.com/ackproxy/ackproxy/policy/dlq/letter"
	"github.com/ackproxy/ackproxy/policy/dlq/redrive"
)

// This file prints the summary of "dlq inspect": what is still open, why, and since when.

// printSummary says that there are no dead letters only if everything was read.
func (i *inspection) printSummary(readAll bool) error {
	out := i.cmd.OutOrStdout()
	rows := i.summary.Rows()
	if i.format == cli.FormatJSON {
		for _, r := range rows {
			if err := cli.WriteJSON(out, i.newRowJSON(&r, rows)); err != nil {
				return err
			}
		}
		return nil
	}

	if len(rows) > 0 {
		i.printRows(out, rows, readAll)
	} else if readAll {
		fmt.Fprintln(out, i.describeNoDeadLetters())
	}
	if n := i.summary.Others; n > 0 {
		fmt.Fprintf(out, "%s %s.\n", english.Count(n, "record"),
			english.OneOrMany(n, "is not a dead letter", "are not dead letters"))
	}
	return nil
}

func (i *inspection) printRows(out io.Writer, rows []redrive.Row, readAll bool) {
	slices.SortStableFunc(rows, func(a, b redrive.Row) int {
		return cmp.Or(cmp.Compare(b.Records.Open, a.Records.Open), cmp.Compare(b.Unconfirmed, a.Unconfirmed),
			cmp.Compare(b.Scheduled, a.Scheduled))
	})
	if term.IsTerminal(out) {
		printNarrowTable(out, withoutEarlierRounds(rows))
	} else {
		printWideTable(out, withoutEarlierRounds(rows))
	}

	var total redrive.RecordCounts
	for _, r := range rows {
		total.Add(r.Records)
	}

	fmt.Fprintln(out, "\n"+describeTotal(total))
	switch {
	case !readAll:
		fmt.Fprintln(out, "These counts are incomplete: not everything could be read.")
	case i.historyUnknown:
		fmt.Fprintf(out, "It is not known which dead letters are still open, because topic %q could not be read.\n",
			redrive.HistoryTopic)
	case total.Open+total.Unconfirmed == 0 && total.Scheduled > 0:
		fmt.Fprintln(out, "None of these dead letters is open, but not all jobs have finished. The command has read "+
			i.describePlace()+".")
	case total.Open+total.Unconfirmed == 0:
		fmt.Fprintln(out, "None of these dead letters is open. The command has read "+i.describePlace()+".")
	}

	printScheduledRows(out, rows)
	printAcceptedLateRows(out, rows)
	i.printDeletionTimes(out, rows)
	i.printUnconfirmedRows(out, rows)
	i.printRowCommands(out, rows)
}

func describeTotal(total redrive.RecordCounts) string {
	failed := "Total: " + english.Count(total.Failed, "failed record")
	switch {
	case total.Unknown == total.Failed:
		return failed + "."
	case total.Unknown > 0:
		return fmt.Sprintf("%s = %d open + %d in an unknown state.", failed, total.Open, total.Unknown)
	}

	scheduled := ""
	if total.Scheduled > 0 {
		scheduled = fmt.Sprintf(" + %d scheduled", total.Scheduled)
	}
	return fmt.Sprintf("%s = %d open + %d unconfirmed%s + %d replayed + %d discarded + %d accepted later.",
		failed, total.Open, total.Unconfirmed, scheduled, total.Replayed, total.Discarded, total.Accepted)
}

// describePlace keeps an all-clear from seeming to cover the topics that the brokers hide, which they do without a sign.
func (i *inspection) describePlace() string {
	if len(i.topics) == 0 {
		return "the spool"
	}
	place := english.NamedList("topic", i.topics, maxCommands)
	if !i.cmd.Flags().Changed("topic") {
		place += " (all that this user may see)"
	}
	return place
}

// describeNoDeadLetters says where the command has looked.
func (i *inspection) describeNoDeadLetters() string {
	if i.noTopicReason != "" {
		return "No dead letters: " + term.Visible(i.noTopicReason) + "."
	}

	place := i.describePlace()
	if i.filter.String() != "" {
		return "No matching dead letters in " + place + "."
	}
	return "No dead letters in " + place + "."
}

// printWideTable has one line for each row, for scripts.
func printWideTable(out io.Writer, rows []redrive.Row) {
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	ifRetries := newRetryCellFilter(rows)
	fmt.Fprintln(w, strings.Join(slices.Concat(
		[]string{"DEAD-LETTER TOPIC", "SOURCE TOPIC", "GROUP", "REASON", "FAILED", "OPEN", "UNCONFIRMED"},
		ifRetries("SCHEDULED"),
		[]string{"REPLAYED", "DISCARDED", "ACCEPTED", "AGE OF OLDEST OPEN", "AGE OF NEWEST", "STORED IN", "PAYLOAD"},
		[]string{"REPLAYED TO", "MESSAGE"},
		ifRetries("RETRIES")), "\t"))

	now := time.Now()
	for _, r := range rows {
		c := r.Records
		fmt.Fprintln(w, strings.Join(slices.Concat(
			nameCells(&r),
			[]string{fmt.Sprint(c.Failed)},
			stateCells(&r, c.Open, c.Unconfirmed),
			ifRetries(stateCells(&r, c.Scheduled)...),
			stateCells(&r, c.Replayed, c.Discarded, c.Accepted),
			[]string{
				formatAge(now, r.OldestOpen), formatAge(now, r.Newest), formatStorageColumn(r.Where, r.Cluster, r.Refused),
				formatPayloadColumn(r.Payload), visibleOrDash(r.ReturnedTo), formatMessageColumn(&r),
			},
			ifRetries(cmp.Or(strings.Join(describeRetries(&r, now), "; "), "-"))), "\t"))
	}
	w.Flush()
}

func nameCells(r *redrive.Row) []string {
	return []string{term.Visible(r.DLQ), visibleOrDash(r.Topic), visibleOrDash(r.Group), visibleOrDash(r.Reason)}
}

// stateCells formats numbers that are known only with the history.
func stateCells(r *redrive.Row, counts ...int) (cells []string) {
	for _, n := range counts {
		if r.Open < 0 {
			cells = append(cells, "?")
		} else {
			cells = append(cells, fmt.Sprint(n))
		}
	}
	return cells
}

// formatPayloadColumn avoids "full", which reads as "at capacity".
func formatPayloadColumn(payload string) string {
	if payload == string(letter.Full) {
		return "complete"
	}
	return visibleOrDash(payload)
}

func formatMessageColumn(r *redrive.Row) string {
	if r.Mixed {
		return "(various)"
	}
	return visibleOrDash(r.Template)
}
