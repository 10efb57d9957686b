package status

import (
	"fmt"
	"io"
	"strings"
	"text/tabwriter"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/view/render"
	"github.com/ackproxy/ackproxy/internal/inspect/roster"
)

// printRoster prints the table, and below it what does not fit in a cell. The caller of the command notices a failed
// write.
func printRoster(w io.Writer, found *roster.Roster) {
	rows := render.RosterRows(found)
	var below []string
	table := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	if len(rows) > 0 {
		fmt.Fprintln(table, strings.ToUpper(strings.Join(render.RosterColumns, "\t")))
	}

	for _, row := range rows {
		var cells []string
		for _, cell := range row.Cells {
			if cell.Marked {
				cell.Text += " !"
			}
			cells = append(cells, cell.Text)
		}

		fmt.Fprintln(table, strings.Join(cells, "\t"))
		subject := row.Subject
		if len(rows) == 1 {
			subject = "The proxy"
		}

		for _, remark := range row.Remarks {
			below = append(below, subject+" "+remark+".")
		}
	}

	table.Flush()
	below = append(below, render.RosterScope(found)...)
	if len(rows) > 0 && len(below) > 0 {
		fmt.Fprintln(w)
	}

	for _, sentence := range below {
		fmt.Fprintln(w, sentence)
	}
}
