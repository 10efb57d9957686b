package dlq

import (
	"fmt"
	"io"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/suggest"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/term"
	"github.com/ackproxy/ackproxy/internal/util/english"
	"github.com/ackproxy/ackproxy/policy/dlq/redrive"
)

// This file explains the dead letters that a redrive skips, because their jobs may have finished.

const unconfirmedAdvice = "A dead letter is unconfirmed if its delivery count is not known to be the group's delivery " +
	"limit, so the job may have run again, and finished. If this user may not read the limit, first allow it " +
	"DescribeConfigs on the group and the cluster, or write each group's limit in audit.delivery_limits. " +
	"The dead letters of failed jobs then become open. The others can be discarded, unless the limit was raised since."

func printAcceptedLateRows(out io.Writer, rows []redrive.Row) {
	for _, r := range rows {
		if r.AcceptedLate > 0 && r.Open != 0 {
			fmt.Fprintf(out, "%d of group %s in %s %s finished and accepted late, or without a confirmation. "+
				"A redrive skips such a record without --include accepted_late; --letters marks them.\n",
				r.AcceptedLate, visibleOrDash(r.Group), term.Visible(r.DLQ), english.OneOrMany(r.AcceptedLate, "was", "were"))
		}
	}
}

// printUnconfirmedRows counts the unconfirmed dead letters of each group and topic, and says how to settle them.
func (i *inspection) printUnconfirmedRows(out io.Writer, rows []redrive.Row) {
	type place struct{ dlq, group string }
	var places []place
	counts := map[place]int{}
	for _, r := range rows {
		at := place{dlq: r.DLQ, group: r.Group}
		if r.Unconfirmed > 0 && counts[at] == 0 {
			places = append(places, at)
		}
		counts[at] += r.Unconfirmed
	}
	if len(places) == 0 {
		return
	}

	for _, at := range places {
		fmt.Fprintf(out, "%d more of group %s in %s %s unconfirmed.\n",
			counts[at], visibleOrDash(at.group), term.Visible(at.dlq), english.OneOrMany(counts[at], "is", "are"))
	}
	fmt.Fprintln(out, unconfirmedAdvice, "Once the limit is known, preview that with:")
	for _, at := range places[:min(len(places), maxCommands)] {
		fmt.Fprintln(out, " ", suggestDLQCommand(i.cmd, "discard", "--topic", at.dlq,
			"--filter", suggest.Filter("group", at.group), "--filter", "state=unconfirmed", "--dry-run"))
	}
	fmt.Fprintln(out, "To get no more of them, let the proxy know the limit in the same way. "+
		"To replay them all the same, add --include delivery_limit to a redrive.")
}
