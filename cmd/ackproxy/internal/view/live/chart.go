package live

import (
	"fmt"
	"slices"

	"github.com/ackproxy/ackproxy/internal/inspect/findings"
	"github.com/ackproxy/ackproxy/internal/inspect/limitlog"
	"github.com/ackproxy/ackproxy/internal/inspect/timeline"
	"github.com/ackproxy/ackproxy/internal/util/english"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// maxBands limits the periods of a chart.
const maxBands = 50

// chartView has the sums of a timeline's rows, by column. A list is nil if the timeline has no such row.
type chartView struct {
	Accepted []*int64 `json:"accepted,omitempty"`
	Released []*int64 `json:"released,omitempty"`
	Rejected []*int64 `json:"rejected,omitempty"`
	Expired  []*int64 `json:"expired,omitempty"` // deliveries whose lock has expired
	// not yet delivered at the end of the column, in the partitions for which that is known
	Waiting []*int64 `json:"waiting,omitempty"`
	LagNow  []*int64 `json:"lag_now,omitempty"` // only in the last column
	LagAt   int64    `json:"lag_at,omitempty"`  // when the brokers reported LagNow, in milliseconds
	Bands   []band   `json:"bands,omitempty"`   // the most important first

	LagLines [][]LagSample `json:"lag_lines,omitempty"` // the brokers' lag, wherever they were asked
}

// band is the period of a limit, or one in which a rule has acted on acknowledgements. Its times are in milliseconds.
type band struct {
	Label string `json:"label"`
	From  int64  `json:"from"`
	To    int64  `json:"to,omitempty"` // 0 while it lasts
	Limit bool   `json:"limit,omitempty"`
	Pause bool   `json:"pause,omitempty"` // its members get no records
}

func buildChart(s *timeline.Series, r *findings.Report, group string) *chartView {
	c := &chartView{
		Accepted: s.Total(timeline.Accepted, ""),
		Released: s.Total(timeline.Released, ""),
		Rejected: s.Total(timeline.Rejected, ""),
		Expired:  s.Total(timeline.LockEnded, event.ReasonLockTimeout),
		Waiting:  s.Total(timeline.Lag, timeline.LagBeyondLog),
		LagNow:   s.Total(timeline.Lag, timeline.LagNow),
	}

	for i := range r.Limits {
		if l := &r.Limits[i]; l.Group == group && !l.DryRun {
			b := band{Label: limitLabel(l), From: l.Since.UnixMilli(), Limit: true, Pause: l.Pause}
			if l.State != limitlog.Active {
				b.To = l.Until.UnixMilli()
			}
			c.Bands = append(c.Bands, b)
		}
	}

	c.Bands = append(c.Bands, ruleBands(s, r, group)...)
	c.Bands = c.Bands[:min(len(c.Bands), maxBands)]
	return c
}

// ruleBands returns a band for each run of columns in which a rule has acted.
func ruleBands(s *timeline.Series, r *findings.Report, group string) (bands []band) {
	var rules []string
	for i := range r.Topics {
		for _, count := range r.Topics[i].Policies {
			isEnforcedRule := count.Rule != "" && !count.DryRun
			if r.Topics[i].Group != group || !isEnforcedRule || slices.Contains(rules, count.Rule) {
				continue
			}

			rules = append(rules, count.Rule)
			label := english.Named("Rule", count.Rule) + " applied"
			for _, start := range s.ColumnsWithRule(count.Rule) {
				from := start.UnixMilli()
				if last := len(bands) - 1; last >= 0 && bands[last].Label == label && bands[last].To == from {
					bands[last].To += s.StepMs
				} else {
					bands = append(bands, band{Label: label, From: from, To: from + s.StepMs})
				}
			}
		}
	}

	return bands
}

// limitKinds has a few words for what a limit does, the most severe first.
var limitKinds = []struct {
	words string
	fits  func(*findings.FetchLimit) bool
}{
	{"paused", func(l *findings.FetchLimit) bool { return l.Pause && !l.Leave }},
	{"removed", func(l *findings.FetchLimit) bool { return l.Leave }},
	{"slowed for a broker quota", func(l *findings.FetchLimit) bool { return l.Reason == event.ReasonQuota }},
	{"rate-limited", func(l *findings.FetchLimit) bool { return l.RatePerMember > 0 }},
	{"in slow start", func(l *findings.FetchLimit) bool { return l.Reason == event.ReasonEasing }},
	{"limited in batch size", func(*findings.FetchLimit) bool { return true }},
}

// limitKindIndex returns an index into limitKinds.
func limitKindIndex(l *findings.FetchLimit) (i int) {
	for !limitKinds[i].fits(l) {
		i++
	}
	return i
}

// appliesToWholeGroup reports whether a limit is known to be for all members. The log of one proxy shows that only for
// a pause: one that selects a proxy is a member removal.
func appliesToWholeGroup(l *findings.FetchLimit) bool {
	return l.AllMembers && len(l.NotOn) == 0 && (len(l.Proxies) > 1 || (l.Pause && !l.Leave))
}

func limitLabel(l *findings.FetchLimit) string {
	label := describeLimitedMembers(l) + " " + limitKinds[limitKindIndex(l)].words
	if l.Reason == event.ReasonRule {
		return label + " by a rule"
	}
	if l.ByPolicy() {
		return label + ", because a policy is failing"
	}
	return label
}

// describeLimitedMembers names the members of a limit.
func describeLimitedMembers(l *findings.FetchLimit) string {
	var clients []string
	for _, m := range l.Members {
		clients = append(clients, m.ClientID)
	}

	clients = slices.Compact(slices.Sorted(slices.Values(clients)))
	switch {
	case appliesToWholeGroup(l):
		return "Group"
	case l.AllMembers && len(l.Proxies) == 1:
		return "Members on " + english.Named("proxy", l.Proxies[0])
	case len(clients) == 1 && clients[0] == "":
		return "A member"
	case len(clients) == 1:
		return english.Named("Client", clients[0])
	case len(l.Members) > 1:
		return fmt.Sprint(len(l.Members), " members")
	}

	return "Some members"
}

// activeLimitLabelsByGroup returns the words for the most severe limit of each group.
func activeLimitLabelsByGroup(r *findings.Report) map[string]string {
	words := map[string]string{}
	kinds := map[string]int{}
	for i := range r.Limits {
		l := &r.Limits[i]
		worst, has := kinds[l.Group]
		isEnforced := l.State == limitlog.Active && !l.DryRun
		if !isEnforced || (has && worst <= limitKindIndex(l)) {
			continue
		}

		kinds[l.Group] = limitKindIndex(l)
		whom := ""
		if !appliesToWholeGroup(l) && len(l.Members) == 1 {
			whom = "1 member "
		} else if !appliesToWholeGroup(l) {
			whom = "members "
		}
		words[l.Group] = whom + limitKinds[limitKindIndex(l)].words
	}

	return words
}
