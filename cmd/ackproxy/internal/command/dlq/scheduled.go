package dlq

import (
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/term"
	"github.com/ackproxy/ackproxy/internal/util/english"
	"github.com/ackproxy/ackproxy/policy/dlq/redrive"
)

// This file has the words of "dlq inspect" for jobs that are retried in rounds.

// describeDue completes "The round is".
func describeDue(due, now time.Time) string {
	if due.Sub(now) >= time.Second {
		return "due in " + formatAge(due, now)
	}
	return "due now"
}

func afterRoundsClause(rounds int) string {
	if rounds == 0 {
		return ""
	}
	return " after " + english.Count(rounds, "round")
}

func wasSentByScheduler(l *redrive.Letter) bool { return l.ReplayedBy == redrive.SchedulerUser }

// newRetryCellFilter returns a function that drops the cells about retries from a table that has no use for them.
func newRetryCellFilter(rows []redrive.Row) func(cells ...string) []string {
	hasRetries := slices.ContainsFunc(rows, func(r redrive.Row) bool {
		return r.Scheduled > 0 || r.MaxRounds > 0 || r.NoRetry != ""
	})
	return func(cells ...string) []string {
		if !hasRetries {
			return nil
		}
		return cells
	}
}

// withoutEarlierRounds leaves out the rows whose jobs all count by a later round, in another row.
func withoutEarlierRounds(rows []redrive.Row) []redrive.Row {
	return slices.DeleteFunc(slices.Clone(rows), func(r redrive.Row) bool {
		hasLaterRounds := func(other redrive.Row) bool {
			return other.MaxRounds > 0 && other.Records.Failed > 0 && other.Group == r.Group && other.Topic == r.Topic
		}
		return r.Records.Failed == 0 && r.Returned == r.Letters && slices.ContainsFunc(rows, hasLaterRounds)
	})
}

// describeRetries returns phrases about the rounds of a row.
func describeRetries(r *redrive.Row, now time.Time) (phrases []string) {
	if r.Scheduled > 0 {
		phrases = append(phrases, "the next round is "+describeDue(r.NextDue, now))
	}
	if r.MaxRounds > 0 && r.Records.Failed == 1 {
		phrases = append(phrases, "the job has had "+english.Count(r.MaxRounds, "round"))
	} else if r.MaxRounds > 0 {
		phrases = append(phrases, "the jobs have had up to "+english.Count(r.MaxRounds, "round"))
	}
	if r.NoRetry != "" {
		phrases = append(phrases, "why open: "+term.Visible(r.NoRetry))
	}
	return phrases
}

// printScheduledRows says which records need nobody, and which are open only because of their group.
func printScheduledRows(out io.Writer, rows []redrive.Row) {
	now := time.Now()
	for _, c := range countByGroup(rows, func(c redrive.RecordCounts) int { return c.Scheduled }) {
		var nextDue time.Time
		for _, r := range rows {
			isOfGroup := r.DLQ == c.dlqTopic && r.Group == c.group
			if isOfGroup && r.Scheduled > 0 && (nextDue.IsZero() || r.NextDue.Before(nextDue)) {
				nextDue = r.NextDue
			}
		}
		fmt.Fprintf(out, "%s %s scheduled, and %s again automatically. The next round is %s.\n", c.describe("record"),
			english.OneOrMany(c.records, "is", "are"), english.OneOrMany(c.records, "runs", "run"), describeDue(nextDue, now))
	}

	waiting := slices.DeleteFunc(slices.Clone(rows), func(r redrive.Row) bool { return !r.AwaitsGroup })
	counts := countByGroup(waiting, func(c redrive.RecordCounts) int { return c.Open })
	for _, c := range counts {
		fmt.Fprintf(out, "%s %s overdue, because the group is stopped, paused or behind.\n",
			c.describe("open record"), english.OneOrMany(c.records, "is", "are"))
	}
	if len(counts) > 0 {
		fmt.Fprintln(out, "Such records need no replay: their rounds go on once the group takes records again.")
	}
}
