package report

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/term"
	"github.com/ackproxy/ackproxy/internal/inspect/findings"
	"github.com/ackproxy/ackproxy/internal/util/english"
)

// printLagAndDeadLetters prints how much waits, and how much has gone to dead letters. All checks can be ok with a lot
// of either.
func (p *printer) printLagAndDeadLetters(d *document) {
	if len(d.Topics) > 0 {
		p.printWrapped(term.Plain, "", "", lagText(d)+" "+deadLettersText(d))
	}
}

func lagText(d *document) string {
	lags := map[string]int64{}
	unknown := int64(0)
	var partitions int64
	for _, t := range d.Topics {
		if t.Lag == nil {
			unknown++
		} else {
			partitions += int64(t.PartitionsWithoutLag)
			lags[t.Group] += *t.Lag
		}
	}

	if len(lags) == 0 {
		return "Lag: not known."
	}

	text := "Lag: " + formatSumWithTopGroup(d, lags)
	if unknown > 0 {
		text += ", and not known for " + english.GroupedCount(unknown, "topic")
	}
	if partitions > 0 {
		text += ", and not known for " + english.GroupedCount(partitions, "partition") + " with records"
	}

	oldest := slices.MaxFunc(d.Topics, func(a, b findings.Topic) int {
		return cmp.Compare(a.OldestWaitingMs, b.OldestWaitingMs)
	})
	if oldest.OldestWaitingMs > 0 {
		text += "; the oldest record has waited at least " + formatMillis(float64(oldest.OldestWaitingMs))
		if len(d.Groups) > 1 {
			text += ", in " + english.Named("group", oldest.Group)
		}
	}
	return text + "."
}

func deadLettersText(d *document) string {
	if d.Lines == 0 {
		return "New dead letters: not known."
	}
	letters := map[string]int64{}
	var failedRounds int64
	for _, t := range d.Topics {
		letters[t.Group] += t.DeadLettered
		if t.SourceTopic != "" {
			failedRounds += t.DeadLettered
		} else {
			failedRounds += t.FailedRounds
		}
	}

	text := "New dead letters: " + formatSumWithTopGroup(d, letters)
	if failedRounds > 0 {
		text += ", " + english.GroupDigits(failedRounds) + " of them from retries of jobs that had failed before"
	}
	return text + "."
}

// formatSumWithTopGroup returns the sum of all groups. If the report has several, it names the one with the most.
func formatSumWithTopGroup(d *document, byGroup map[string]int64) string {
	var sum int64
	var topGroup string
	for group, n := range byGroup {
		sum += n
		if cmp.Or(cmp.Compare(n, byGroup[topGroup]), cmp.Compare(topGroup, group)) > 0 {
			topGroup = group
		}
	}

	if len(d.Groups) < 2 || sum == 0 {
		return english.GroupDigits(sum)
	}

	return fmt.Sprintf("%s (%s in %s)",
		english.GroupDigits(sum), english.GroupDigits(byGroup[topGroup]), english.Named("group", topGroup))
}
