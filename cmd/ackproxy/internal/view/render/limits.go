package render

import (
	"cmp"
	"fmt"
	"time"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/term"
	"github.com/ackproxy/ackproxy/internal/inspect/findings"
	"github.com/ackproxy/ackproxy/internal/inspect/limitlog"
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

// limits writes how the proxies have paused or limited the group's deliveries.
func (t *teller) limits(limits []*limitlog.Limit, proxies []string) {
	for _, l := range describeLimits(limits, proxies) {
		t.sentence(0, term.Plain, "", l.Text)
	}
	if len(limits) > 0 {
		t.text.WriteByte('\n')
	}
}

// fetchLimit writes a line about the start, the course or the end of a limit.
func (w *eventWriter) fetchLimit(c *event.Control, t *told) {
	terms := limitlog.TermsOf(c)
	effect := "paused"
	switch {
	case !terms.Pause:
		effect = findings.LimitAmounts(&terms)
	case terms.Leave:
		effect = "paused and out of the group"
	}
	by := words(c.Reason)
	if terms.Rule != "" && c.Reason != event.ReasonRule {
		by += " after rule"
	}
	if who := cmp.Or(terms.Rule, terms.Policy); who != "" {
		by += " " + who
	}
	if terms.DryRun {
		by += " (dry run)"
	} else if limitlog.IsLasting(c) {
		t.style = term.Yellow
	}
	t.add(term.Plain, term.Visible(by)+": "+effect) // in one remark, so that a narrow terminal cannot cut it off
	t.add(term.Plain, "group "+term.Visible(terms.Group))
	t.add(term.Plain, "since "+moment(c.From))
	if !c.Limit.Until.IsZero() {
		t.add(term.Plain, "until "+moment(c.Limit.Until))
	}
	if unstored := findings.DescribeUnsavedStartOffsets(c.Limit.Positions); unstored != "" {
		t.add(term.Plain, "it "+unstored)
	}
	if c.Limit.AtStop {
		t.add(term.Plain, "because the proxy stops")
	}
	t.add(term.Dim, fmt.Sprintf("%d fetches", c.Limit.Fetches))
}
