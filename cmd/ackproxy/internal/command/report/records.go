package report

import (
	"bufio"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/term"
	"github.com/ackproxy/ackproxy/internal/inspect/findings"
	"github.com/ackproxy/ackproxy/internal/inspect/ledger"
	"github.com/ackproxy/ackproxy/internal/util/english"
)

// listedRange is a line of --records in JSON. Each line repeats what the list covers, because lists are saved, cut and
// joined.
type listedRange struct {
	*ledger.Range
	Since      time.Time `json:"since,omitzero"`
	Until      time.Time `json:"until,omitzero"`
	Incomplete bool      `json:"incomplete"`
}

func (o *options) printRecords(cmd *cobra.Command, out *bufio.Writer, log *analysis, brokersNote string) error {
	listed := log.Records(ledger.Outcome(o.records), log.external)
	report := log.Snapshot(log.external)
	if scope := o.describeProxyLogScope(cmd, log).String(); scope != "" {
		cmd.PrintErrln(scope)
	} else if o.inTopic && o.since.Time.IsZero() {
		cmd.PrintErrf("The list begins at %s. --since looks further back.\n", log.since.Local().Format(time.DateTime))
	}

	// A list is taken for complete, so it must not be silent about gaps.
	gaps := o.describeGaps(report, brokersNote)
	for _, gap := range gaps {
		cli.Warn(cmd)("The list may be incomplete. " + gap)
	}

	// A group that was paused has a row even if the log has none of the selected deliveries.
	hasDeliveries := slices.ContainsFunc(report.Topics, func(t findings.Topic) bool { return !t.LastDelivery.IsZero() })
	if len(listed) == 0 && !hasDeliveries {
		cli.Warn(cmd)(o.explainEmptyReport(log))
	}
	if o.replaysErr != nil {
		cli.Warn(cmd)(o.replayHistoryErrorNote())
	}

	if o.format != cli.FormatJSON {
		o.newPrinter(cmd, out, report).printRecordRanges(listed, o.records)
		return nil
	}

	for i := range listed {
		line := listedRange{Range: &listed[i], Since: report.From, Until: report.To, Incomplete: len(gaps) > 0}
		if err := cli.WriteJSON(out, line); err != nil {
			return err
		}
	}
	return nil
}

func (o *options) replayHistoryErrorNote() string {
	return "It is not known which records were replayed: " + term.Visible(o.replaysErr.Error()) + "."
}

// describeGaps returns the reasons why a list may lack records.
func (o *options) describeGaps(report *findings.Report, brokersNote string) (gaps []string) {
	for _, f := range report.Findings {
		if f.Kind == findings.LogIncomplete {
			gaps = append(gaps, f.Text)
		}
	}

	if report.Failure != "" {
		gaps = append(gaps, report.Failure)
	}
	if brokersNote != "" {
		gaps = append(gaps, brokersNote)
	}

	kind := ledger.Outcome(o.records)
	for _, t := range report.Topics {
		addGap := func(offsets int64, format string) {
			if offsets > 0 {
				subject := fmt.Sprintf("%s in topic %s (group %s)",
					english.GroupedCount(offsets, "offset"), english.Quote(t.Topic), english.Quote(t.Group))
				gaps = append(gaps, strings.TrimSpace(fmt.Sprintf(format, subject)))
			}
		}

		if kind != ledger.OutcomeUnknown {
			addGap(t.Balance.Unknown, "The outcome of %s is unknown. See --records unknown.")
		}
		if kind == ledger.OutcomeLost {
			addGap(t.Balance.Unseen, "The log has no delivery of %s. See --records unseen.")
			addGap(t.Spooled, "The dead letters of %s may still be in a proxy's spool. See --records spooled.")
			addGap(t.MaybeArchived,
				"The delivery limit is not known, so the broker may have archived %s. "+t.DeliveryLimitAdvice)
			gaps = append(gaps, t.UnlistedSkips...)
		}
	}

	return gaps
}
