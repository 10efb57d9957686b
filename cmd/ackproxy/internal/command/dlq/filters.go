package dlq

import (
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/suggest"
	"github.com/ackproxy/ackproxy/internal/util/english"
	"github.com/ackproxy/ackproxy/policy/dlq/redrive"
)

// maxCommands is the number of rows for which the text output has a command. JSON has the filters of all.
const maxCommands = 20

// rowJSON is the JSON form of a row.
type rowJSON struct {
	redrive.Row
	Open    *int     `json:"open,omitempty"` // nil: unknown
	Filters []string `json:"filters"`        // values of --filter that select the row in its dead-letter topic
	// DeletedFrom is when retention may delete the oldest open dead letter.
	DeletedFrom time.Time `json:"deleted_from,omitzero"`
}

func (i *inspection) newRowJSON(row *redrive.Row, all []redrive.Row) rowJSON {
	encoded := rowJSON{Row: *row, Filters: i.filtersSelectingRow(row, all), DeletedFrom: i.deletionTime(row)}
	if row.Open >= 0 {
		encoded.Open = &row.Open
	}
	return encoded
}

// rowFields has the filter keys, other than template, by which rows differ.
var rowFields = []struct {
	key string
	of  func(*redrive.Row) string
}{
	{"topic", func(r *redrive.Row) string { return r.Topic }},
	{"group", func(r *redrive.Row) string { return r.Group }},
	{"reason", func(r *redrive.Row) string { return r.Reason }},
	{"payload", func(r *redrive.Row) string { return r.Payload }},
}

// filtersSelectingRow returns the filters that select the dead letters of a row: the user's own, the template, and what
// else tells it from the other rows. No filter selects a mixed row.
func (i *inspection) filtersSelectingRow(row *redrive.Row, all []redrive.Row) []string {
	if row.Mixed {
		return nil
	}

	filters, _ := i.cmd.Flags().GetStringArray("filter") // the flag exists
	for _, field := range rowFields {
		differs := func(other redrive.Row) bool {
			mayShareTemplate := other.Template == row.Template || other.Mixed
			return other.DLQ == row.DLQ && mayShareTemplate && field.of(&other) != field.of(row)
		}
		// The topic is always named, because whoever writes a dead letter chooses the target of its replay.
		isNeeded := field.key == "topic" || slices.ContainsFunc(all, differs)
		if filter := suggest.Filter(field.key, field.of(row)); isNeeded && !slices.Contains(filters, filter) {
			filters = append(filters, filter)
		}
	}

	if own := "template=" + row.Template; !slices.Contains(filters, own) {
		filters = append(filters, own)
	}
	return filters
}

// printRowCommands prints the command that comes next for each row that is known to have open dead letters.
func (i *inspection) printRowCommands(out io.Writer, all []redrive.Row) {
	rows := slices.DeleteFunc(slices.Clone(all), func(row redrive.Row) bool { return row.Open <= 0 || row.AwaitsGroup })
	isSpooled := func(row redrive.Row) bool { return row.Where == redrive.InSpool }
	spooled := slices.DeleteFunc(slices.Clone(rows), func(row redrive.Row) bool { return !isSpooled(row) })
	rows = slices.DeleteFunc(rows, isSpooled)

	if len(rows) > 0 {
		fmt.Fprintln(out, "\nTo preview a replay, run "+english.OneOrMany(len(rows), "this command:",
			"one of these commands. There is one for each row with open records:"))
		i.printCommandsOfRows(out, rows, all)
		fmt.Fprintln(out, "The preview changes nothing. It warns you if other groups would get the replayed records too.")
	}
	if len(spooled) > 0 {
		fmt.Fprintln(out, "\nDead letters in a spool can be replayed only after the proxy has written them to their topic. "+
			"To list them, run:")
		i.printCommandsOfRows(out, spooled, all)
	}
}

func (i *inspection) printCommandsOfRows(out io.Writer, rows, all []redrive.Row) {
	isPrinted := map[string]bool{} // no filter tells rows apart by why they get no round
	for _, row := range rows[:min(len(rows), maxCommands)] {
		if row.Mixed {
			continue
		}

		args := []string{"--topic", row.DLQ}
		for _, filter := range i.filtersSelectingRow(&row, all) {
			args = append(args, "--filter", filter)
		}

		if row.Where == redrive.InTopic && row.Topic != "" && lacksPayload(row.Payload, row.Bytes == 0) {
			args = append(args, suggest.Flag("--reread", row.Topic)...)
		}

		command := suggestDLQCommand(i.cmd, "redrive", append(args, "--dry-run")...)
		if row.Where == redrive.InSpool {
			command = suggestDLQCommand(i.cmd, "inspect",
				slices.Concat(cli.GivenFlags(i.cmd, "spool"), args, []string{"--letters"})...)
		}
		if !isPrinted[command] || row.NoRetry == "" {
			fmt.Fprintf(out, "  %s\n", command)
		}
		isPrinted[command] = true
	}

	if more := len(rows) - maxCommands; more > 0 {
		fmt.Fprintf(out, "-o json has the filters of the remaining %s.\n", english.Count(more, "row"))
	}
}
