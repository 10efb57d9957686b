package report

import (
	"fmt"
	"strconv"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/term"
	"github.com/ackproxy/ackproxy/internal/inspect/findings"
	"github.com/ackproxy/ackproxy/internal/inspect/triage"
	"github.com/ackproxy/ackproxy/internal/util/english"
)

// addTimelines gives groups their timelines.
func (o *options) addTimelines(cmd *cobra.Command, brokers *kgo.Client, log *analysis, groups []triage.Group) {
	troubled := countTroubledGroups(groups)
	add := func() (times []time.Time) {
		for i := range groups {
			g := &groups[i]
			doubtful := len(groups) == 1 && g.Checks[findings.Succeeds] != findings.OK && log.eventCount > 0
			isRequested := o.group != "" || o.all || o.format == cli.FormatJSON
			isOnlyTroubledGroup := g.InTrouble() && troubled == 1
			if isOnlyTroubledGroup || doubtful || isRequested {
				g.Series = log.Series(g.Group)
			}
			if g.Series != nil {
				times = append(append(times, g.Series.Columns...), g.Series.Until)
			}
		}
		return times
	}

	times := add()
	// Only the columns tell for which times to ask.
	if state := log.external.Brokers; state != nil && state.HasDescribedGroups() && times != nil {
		defer o.brokerDemand.Begin()()
		state.AddHistory(cli.ContextOf(cmd), brokers, times, nil)
		state.AddOthers(cli.ContextOf(cmd), brokers)
		add()
	}
}

func (p *printer) printTimeline(g *triage.Group) {
	s := g.Series
	if s == nil {
		return
	}
	if p.hasLoneProxy {
		s = s.WithoutProxyNames()
	}
	if !p.all {
		s = s.Merged()
	}

	step := time.Duration(s.StepMs) * time.Millisecond
	t := table{nameColumns: 1, head: []string{""}}
	t.title = fmt.Sprintf("Timeline of %s, %s to %s, %s per column",
		english.Named("group", g.Group), p.formatTime(s.Columns[0]), p.formatTime(s.Until),
		findings.FormatDuration(step))

	for _, at := range s.Columns {
		layout := "15:04"
		if at.Second() != 0 {
			layout = ":05"
		} else if step >= 3*time.Hour {
			layout = "Jan 2 15h"
		}
		t.head = append(t.head, at.Local().Format(layout))
	}

	const nameWidth, widest = 20, 48
	var section string
	for _, r := range s.Rows {
		name := term.Visible(r.Title)
		label := ""
		if r.Label != "" {
			label = truncatedNameCell(r.Label)
		}

		shown := name
		if name == section {
			shown = ""
		}

		section = name
		if len(shown) > widest || (len(shown) > nameWidth && label != "") { // it would widen every row
			t.rows = append(t.rows, []string{shown})
			shown = ""
		}

		row := []string{fmt.Sprintf("%-*s %s", nameWidth, shown, label)}
		for _, n := range r.Values {
			if n == nil {
				row = append(row, ".")
			} else {
				row = append(row, strconv.FormatInt(*n, 10))
			}
		}
		t.rows = append(t.rows, row)
	}

	p.printTable(t)
	p.printWrapped(term.Plain, "", indent,
		"Numbers count records, unless the row names something else. A dot means that nothing was logged.")
	for _, sentence := range s.Context {
		p.printWrapped(term.Plain, "", indent, sentence)
	}
}
