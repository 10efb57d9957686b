package dlq

import (
	"fmt"
	"io"
	"slices"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/suggest"
	"github.com/ackproxy/ackproxy/internal/util/english"
	"github.com/ackproxy/ackproxy/policy/dlq/redrive"
)

// This file explains the dead letters that a redrive skips, because their jobs may have finished.

// unconfirmedAdvice is for a command that does not know why its dead letters are unconfirmed.
const unconfirmedAdvice = "A dead letter is unconfirmed if its delivery count is not known to be the group's delivery " +
	"limit, so the job may have run again, and finished. If this user may not read the limit, first allow it " +
	"DescribeConfigs on the group and the cluster, or write each group's limit in audit.delivery_limits. " +
	"The dead letters of failed jobs then become open. \"dlq inspect\" says what to do with the others."

// groupCount is a number of records of one group in one dead-letter topic.
type groupCount struct {
	dlqTopic, group string
	records         int
}

// countByGroup sums one count of the rows, and leaves out the groups without any.
func countByGroup(rows []redrive.Row, count func(redrive.RecordCounts) int) (sums []groupCount) {
	for _, r := range rows {
		at := slices.IndexFunc(sums, func(sum groupCount) bool { return sum.dlqTopic == r.DLQ && sum.group == r.Group })
		if n := count(r.Records); at >= 0 {
			sums[at].records += n
		} else if n > 0 {
			sums = append(sums, groupCount{dlqTopic: r.DLQ, group: r.Group, records: n})
		}
	}
	return sums
}

// describe begins a sentence, as in: 2 open records of group "billing" in topic "dlq.orders".
func (c groupCount) describe(noun string) string {
	text := english.Count(c.records, noun)
	if c.group != "" {
		text += " of " + english.Named("group", c.group)
	}
	return text + " in " + english.Named("topic", c.dlqTopic)
}

func printAcceptedLateRows(out io.Writer, rows []redrive.Row) {
	late := countByGroup(rows, func(c redrive.RecordCounts) int { return c.AcceptedLate })
	for _, c := range late {
		fmt.Fprintf(out, "%s %s processed, but the Accept came too late or was not confirmed.\n",
			c.describe("open record"), english.OneOrMany(c.records, "was", "were"))
	}
	if len(late) > 0 {
		fmt.Fprintln(out, `A redrive skips such records, unless you add "--include accepted_late". --letters marks them.`)
	}
}

const replayDespiteLimit = `To replay them anyway, add "--include delivery_limit" to a redrive. Finished jobs then run again.`

// unconfirmedCauses says why a record is unconfirmed, and how to settle it.
var unconfirmedCauses = []struct {
	count  func(redrive.RecordCounts) int
	advice string
	// offersDiscard is false while the records of failed jobs are among those that a discard would take.
	offersDiscard bool
}{
	{
		count: func(c redrive.RecordCounts) int { return c.LimitUnknown },
		advice: "Kafka may have delivered such a record again, because this command does not know the group's delivery limit.\n" +
			"First make the limit known: allow DescribeConfigs on the group and the cluster, or add -c with a file that\n" +
			"has the limit in audit.delivery_limits. Then run this command again: the jobs that really failed will be open.\n" +
			replayDespiteLimit,
	},
	{
		count: func(c redrive.RecordCounts) int { return c.BelowLimit },
		advice: "Such a record had not reached the group's delivery limit, so Kafka could deliver it again.\n" +
			"The proxy did not know the limit. To get no more of these, set group.delivery_limit in its dlq policy.\n" +
			replayDespiteLimit + "\nUnless the limit was raised since, you can discard them. To preview that, run:",
		offersDiscard: true,
	},
	{
		count: func(c redrive.RecordCounts) int { return c.NoHistory },
		advice: "A redrive of ackproxy 0.16.0 or earlier ran without the history, and may have replayed such a record.\n" +
			`To replay them anyway, add "--include no_history" to a redrive. Their jobs may then run twice.` +
			"\nIf that redrive has replayed them, discard them. To preview that, run:",
		offersDiscard: true,
	},
}

// printUnconfirmedRows has a paragraph for each cause that some record has.
func (i *inspection) printUnconfirmedRows(out io.Writer, rows []redrive.Row) {
	all := countByGroup(rows, func(c redrive.RecordCounts) int { return c.Unconfirmed })
	for _, cause := range unconfirmedCauses {
		counts := countByGroup(rows, cause.count)
		if len(counts) == 0 {
			continue
		}

		fmt.Fprintln(out)
		for _, c := range counts {
			fmt.Fprintf(out, "%s %s unconfirmed.\n", c.describe("record"), english.OneOrMany(c.records, "is", "are"))
		}
		fmt.Fprintln(out, cause.advice)
		if !cause.offersDiscard {
			continue
		}

		for _, c := range counts[:min(len(counts), maxCommands)] {
			fmt.Fprintln(out, " ", suggestDLQCommand(i.cmd, "discard", "--topic", c.dlqTopic,
				"--filter", suggest.Filter("group", c.group), "--filter", "state=unconfirmed", "--dry-run"))
			if !slices.Contains(all, c) { // no filter selects by cause
				fmt.Fprintln(out, "    That also takes the group's records that are unconfirmed for another cause.")
			}
		}
	}
}
