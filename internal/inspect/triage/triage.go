// Package triage sums up a report in one row for each group, in the order in which a person should look at them. Start
// with Groups.
package triage

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/ackproxy/ackproxy/internal/inspect/findings"
	"github.com/ackproxy/ackproxy/internal/inspect/ledger"
	"github.com/ackproxy/ackproxy/internal/inspect/timeline"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// State says how urgent a group is.
type State string

// The states.
const (
	Ongoing    State = "ongoing"     // a finding goes on
	Unknown    State = "unknown"     // a limit may still be active
	Ended      State = "ended"       // it had trouble in the period
	Steady     State = "steady"      // it was abandoned before the period, or rejects records at its usual rate
	NotChecked State = "not_checked" // it has no finding, and some check is inconclusive
	OK         State = "ok"
)

// abandonedAfter keeps a short period from making an outage of all members look normal.
const abandonedAfter = 10 * time.Minute

var statesByUrgency = []State{Ongoing, Unknown, Ended, Steady, NotChecked, OK}

// Group is the row of a group. Kind, Cause and Text come from its leading finding. So is Since, unless the trouble has
// ended: then Since and Until span all of it.
type Group struct {
	Group string        `json:"group"`
	State State         `json:"state"`
	Kind  findings.Kind `json:"kind,omitempty"`
	Cause string        `json:"cause,omitempty"` // a few words, with names that clients have chosen
	// CauseCode is the key of the largest of the finding's causes, if it has any.
	CauseCode ledger.Cause      `json:"cause_code,omitempty"`
	Text      string            `json:"text,omitempty"`
	Also      []findings.Kind   `json:"also,omitempty"` // the kinds of its other findings in that state
	Since     time.Time         `json:"since,omitzero"`
	Until     time.Time         `json:"until,omitzero"`
	Records   int64             `json:"records"` // the maximum of these findings, since they may count the same records
	Timeline  findings.Timeline `json:"timeline"`
	Series    *timeline.Series  `json:"series,omitempty"` // for the caller to set

	// Underlying is the trouble that a leading pause or limit would hide.
	Underlying *Underlying `json:"underlying,omitempty"`
	// LongWait is set if a record has waited for more than a minute. That is no finding.
	LongWait *LongWait `json:"long_wait,omitempty"`

	// Findings has indexes into the report's findings, the leading one first.
	Findings []int `json:"-"`
	// AlsoSteady has the kinds of the findings that go on at their usual rate, behind a more urgent one.
	AlsoSteady []findings.Kind `json:"also_steady,omitempty"`
	// Checks has the worst check results of its topics.
	Checks map[findings.Question]findings.CheckResult `json:"checks"`
}

// Underlying is a finding that goes on beside a limit, or went on until shortly before it.
type Underlying struct {
	Kind      findings.Kind `json:"kind"`
	Cause     string        `json:"cause,omitempty"`
	CauseCode ledger.Cause  `json:"cause_code,omitempty"`
	Text      string        `json:"text"`
	Ongoing   bool          `json:"ongoing"`
	Finding   int           `json:"-"` // an index into the report's findings
}

// LongWait describes the topic of a group whose oldest record has waited longest.
type LongWait struct {
	Topic           string         `json:"topic"`
	OldestWaitingMs int64          `json:"oldest_waiting_ms"`
	Lag             *int64         `json:"lag,omitempty"`
	LagTrend        findings.Trend `json:"lag_trend,omitempty"`
}

func findLongestWait(topics []findings.Topic) *LongWait {
	t := slices.MaxFunc(topics, func(a, b findings.Topic) int {
		return cmp.Compare(a.OldestWaitingMs, b.OldestWaitingMs)
	})
	if t.OldestWaitingMs <= time.Minute.Milliseconds() {
		return nil
	}
	return &LongWait{Topic: t.Topic, OldestWaitingMs: t.OldestWaitingMs, Lag: t.Lag, LagTrend: t.LagTrend}
}

// InTrouble reports whether the group has a finding.
func (g *Group) InTrouble() bool { return g.Kind != "" }

// HasLoss reports whether the group has lost records, other than by its usual Rejects.
func (g *Group) HasLoss(r *findings.Report) bool {
	return slices.ContainsFunc(g.Findings, func(i int) bool {
		return r.Findings[i].Kind == findings.Lost && g.classifyFinding(&r.Findings[i], r) != Steady
	})
}

// IsSolved reports whether the problem behind a limit has ended, and only deliberate limits remain. Redeliveries beside
// that problem do not count, because any restart of a consumer can cause them.
func (g *Group) IsSolved(r *findings.Report) bool {
	if g.Underlying == nil || g.Underlying.Ongoing {
		return false
	}

	for _, i := range g.Findings {
		f := &r.Findings[i]
		if f.Kind == findings.Repeated {
			continue
		}
		_, byRule := f.Causes[event.ReasonRule]
		_, slowStart := f.Causes[event.ReasonEasing]
		hasDeliberateCause := byRule || slowStart
		deliberate := f.Kind == findings.Limited && f.Urgent == "" && hasDeliberateCause
		if state := g.classifyFinding(f, r); !deliberate && state != Ended && state != Steady {
			return false
		}
	}

	return true
}

// Groups returns the rows: what goes on before what is over, and then by the records harmed.
func Groups(r *findings.Report) []Group {
	topics := map[string][]findings.Topic{}
	for _, t := range r.Topics {
		topics[t.Group] = append(topics[t.Group], t)
	}

	found := map[string][]int{}
	for i := range r.Findings {
		group := r.Findings[i].Group
		found[group] = append(found[group], i)
	}

	rows := []Group{}
	for name, own := range topics {
		g := Group{
			Group:    name,
			State:    OK,
			Findings: found[name],
			Checks:   findings.WorstCheckResults(own),
			LongWait: findLongestWait(own),
		}

		if slices.Contains(slices.Collect(maps.Values(g.Checks)), findings.NotChecked) {
			g.State = NotChecked
		}

		for _, t := range own {
			for i := range findings.TimelineParts {
				g.Timeline.Accepted[i] += t.Timeline.Accepted[i]
				g.Timeline.Failed[i] += t.Timeline.Failed[i]
			}
		}

		if len(g.Findings) > 0 {
			g.setStateFromMostUrgentFinding(r)
		}
		rows = append(rows, g)
	}

	slices.SortFunc(rows, func(a, b Group) int {
		return cmp.Or(compareByUrgency(a.State, b.State), cmp.Compare(b.Records, a.Records),
			strings.Compare(a.Group, b.Group))
	})
	return rows
}

func compareByUrgency(a, b State) int {
	return slices.Index(statesByUrgency, a) - slices.Index(statesByUrgency, b)
}

// setStateFromMostUrgentFinding relies on the order of a report, which has causes before their effects.
func (g *Group) setStateFromMostUrgentFinding(r *findings.Report) {
	state := func(i int) State { return g.classifyFinding(&r.Findings[i], r) }
	slices.SortStableFunc(g.Findings, func(a, b int) int { return compareByUrgency(state(a), state(b)) })
	lead := &r.Findings[g.Findings[0]]
	g.State = state(g.Findings[0])
	g.Kind = lead.Kind
	g.Cause = describeCause(lead)
	g.CauseCode = LargestCause(lead)
	g.Text = lead.Text
	g.Since = lead.Since

	if lead.Kind == findings.Limited {
		g.setProblemUnderlyingFetchLimit(r)
	}

	for _, i := range g.Findings {
		f := &r.Findings[i]
		if state(i) != g.State {
			if state(i) == Steady && !slices.Contains(g.AlsoSteady, f.Kind) {
				g.AlsoSteady = append(g.AlsoSteady, f.Kind)
			}
			continue
		}
		if f.Until.After(g.Until) {
			g.Until = f.Until
		}
		if g.State == Ended && !f.Since.IsZero() && f.Since.Before(g.Since) {
			g.Since = f.Since
		}

		g.Records = max(g.Records, f.Records)
		if f.Kind != g.Kind && !slices.Contains(g.Also, f.Kind) {
			g.Also = append(g.Also, f.Kind)
		}
	}
}

// setProblemUnderlyingFetchLimit looks back from the earliest limit, because a pause and the slow start after it are
// two limits.
func (g *Group) setProblemUnderlyingFetchLimit(r *findings.Report) {
	const shortlyBefore = 10 * time.Minute
	began := g.Since
	for _, i := range g.Findings {
		if f := &r.Findings[i]; f.Kind == findings.Limited && f.Since.Before(began) &&
			began.Sub(f.Until) < time.Minute {
			began = f.Since
		}
	}

	for _, i := range slices.Sorted(slices.Values(g.Findings)) { // causes come before their effects
		f := &r.Findings[i]
		isTrouble := f.Kind != findings.Limited && f.Kind != findings.LogIncomplete && g.classifyFinding(f, r) != Steady
		if isTrouble && (f.Ongoing || began.Sub(f.Until) < shortlyBefore) {
			g.Underlying = &Underlying{
				Kind:      f.Kind,
				Cause:     describeCause(f),
				CauseCode: LargestCause(f),
				Text:      f.Text,
				Ongoing:   f.Ongoing,
				Finding:   i,
			}
			return
		}
	}
}

func (g *Group) classifyFinding(f *findings.Finding, r *findings.Report) State {
	fresh := !f.Since.IsZero() && r.To.Sub(f.Since) < abandonedAfter
	hasNoLoggedWork := r.Lines > 0 && g.Timeline == findings.Timeline{}
	abandoned := f.Causes[findings.CauseNoMembers] > 0 && hasNoLoggedWork && !fresh

	// A rise of Rejects has a finding of its own, and a large share makes the check inconclusive.
	onlyRejects := f.Kind == findings.Lost && f.Causes[ledger.CauseRejected] == f.Records
	followsRise := f.EffectOf == findings.Failing || f.EffectOf == findings.Outlier

	usual := onlyRejects && !followsRise && g.Checks[findings.Succeeds] != findings.NotChecked
	switch {
	case abandoned, usual && !g.beganInPeriod(f, r) && !g.hasDeadLetters(r):
		return Steady
	case f.Ongoing:
		return Ongoing
	case f.EndUnknown:
		return Unknown
	}
	return Ended
}

// hasDeadLetters reports whether the group keeps what it rejects. A loss is then a fault, at any rate of Rejects.
func (g *Group) hasDeadLetters(r *findings.Report) bool {
	return slices.ContainsFunc(r.Topics, func(t findings.Topic) bool {
		return t.Group == g.Group && t.DeadLettered > 0
	})
}

// beganInPeriod reports whether so much work went well before a finding that its rate cannot have been the same.
func (g *Group) beganInPeriod(f *findings.Finding, r *findings.Report) bool {
	const manyMissing = 15
	part := r.To.Sub(r.From) / findings.TimelineParts
	var before, since int64
	for i, accepted := range g.Timeline.Accepted {
		if f.Since.Sub(r.From) >= time.Duration(i+1)*part {
			before += accepted
		} else {
			since += accepted
		}
	}
	return f.Records >= manyMissing && f.Records*before > manyMissing*since
}

// describeCause returns what tells a finding from others of its kind.
func describeCause(f *findings.Finding) string {
	if f.Or != "" {
		return describeMainSuspect(f) + " or " + f.Or
	}
	return describeMainSuspect(f)
}

// LargestCause returns the cause with the most records, or "" if the finding has none.
func LargestCause(f *findings.Finding) ledger.Cause {
	if len(f.Causes) == 0 {
		return ""
	}
	causes := slices.Sorted(maps.Keys(f.Causes))
	return slices.MaxFunc(causes, func(a, b ledger.Cause) int { return cmp.Compare(f.Causes[a], f.Causes[b]) })
}

func describeMainSuspect(f *findings.Finding) string {
	switch {
	case f.Error != "":
		return f.Error
	case len(f.Causes) > 0:
		largest := LargestCause(f)
		words := strings.ReplaceAll(string(largest), "_", " ")
		if largest == findings.CauseHotPartition {
			return fmt.Sprint(words, " ", *f.Partition)
		}
		return strings.TrimSpace(words + " " + f.LimitedBy)
	case f.Kind == findings.Blocked, f.Kind == findings.Poison:
		return f.Example.String()

	case f.Proxy != "" && f.ClientID != "":
		return f.ClientID + " on " + f.Proxy
	case f.Partition != nil:
		return fmt.Sprint(f.Topic, "/", *f.Partition)
	}

	return cmp.Or(f.Proxy, f.Topic)
}
