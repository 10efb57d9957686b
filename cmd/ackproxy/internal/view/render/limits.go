package render

import (
	"cmp"
	"time"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/term"
	"github.com/ackproxy/ackproxy/internal/inspect/findings"
	"github.com/ackproxy/ackproxy/internal/inspect/limitlog"
	"github.com/ackproxy/ackproxy/internal/util/english"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// maxLimits is how many limits are shown for a record. Active limits come first.
const maxLimits = 5

// describeLimits gives each time its date, because a record can be of any day.
func describeLimits(limits []*limitlog.Limit, proxies []string) (described []findings.FetchLimit) {
	for _, l := range limits[:min(len(limits), maxLimits)] {
		described = append(described, findings.DescribeLimit(l, time.Time{}, len(proxies) == 1))
	}
	return described
}

// writeLimits writes how the proxies have paused or limited the group's deliveries.
func (w *storyWriter) writeLimits(limits []*limitlog.Limit, proxies []string) {
	if len(limits) > 0 {
		w.text.WriteByte('\n')
	}
	for _, l := range describeLimits(limits, proxies) {
		w.writeWrapped(0, term.Plain, "", l.Text)
	}
}

// describeFetchLimit writes a line about the start, the course or the end of a limit.
func (w *eventWriter) describeFetchLimit(c *event.Control, row *eventRow) {
	terms := limitlog.TermsOf(c)
	effect := "paused"
	switch {
	case !terms.Pause:
		effect = findings.LimitAmounts(&terms)
	case terms.Leave:
		effect = "members removed from the group"
	}

	by := underscoresToSpaces(c.Reason)
	if terms.Rule != "" && c.Reason != event.ReasonRule {
		by += " after rule"
	}
	if who := cmp.Or(terms.Rule, terms.Policy); who != "" {
		by += " " + who
	}
	if terms.Cause != "" {
		by += " (" + terms.Cause + ")"
	}

	if terms.DryRun {
		by += " (dry run)"
	} else if limitlog.IsLasting(c) {
		row.style = term.Yellow
	}

	// in one remark, so that a narrow terminal cannot cut it off
	row.addRemark(term.Plain, term.Visible(by)+": "+effect)
	row.addRemark(term.Plain, "group "+term.Visible(terms.Group))
	row.addRemark(term.Plain, "since "+formatLocalTime(c.From))

	if !c.Limit.Until.IsZero() {
		row.addRemark(term.Plain, "until "+formatLocalTime(c.Limit.Until))
	}
	if unstored := findings.DescribeUnsavedStartOffsets(c.Limit.Positions); unstored != "" {
		row.addRemark(term.Plain, "the group "+unstored)
	}
	if c.Limit.AtStop {
		row.addRemark(term.Plain, "because the proxy is stopping")
	}
	row.addRemark(term.Dim, english.Count(c.Limit.Fetches, "fetch")+" affected")
}
