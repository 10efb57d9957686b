package live

import (
	"slices"
	"strings"
	"time"

	"github.com/ackproxy/ackproxy/internal/inspect/findings"
	"github.com/ackproxy/ackproxy/internal/inspect/ledger"
)

// summaryView has what the page says about the selected group whatever its verdicts are, as the first rows of "ackproxy
// report" do.
type summaryView struct {
	checksView // its Lag is the sum over the topics whose lag is known

	// Ongoing has the kinds of the findings that go on, for each question that has any.
	Ongoing map[findings.Question][]findings.Kind `json:"ongoing,omitempty"`
	// Labels has the check results in the words of "ackproxy report".
	Labels map[findings.Question]string `json:"labels,omitempty"`

	TopicsWithoutLag     int `json:"topics_without_lag,omitempty"`
	PartitionsWithoutLag int `json:"partitions_without_lag,omitempty"` // in the other topics
	// when the brokers reported it, in milliseconds
	LagAt           int64 `json:"lag_at,omitempty"`
	OldestWaitingMs int64 `json:"oldest_waiting_ms,omitempty"`

	DeadLetters *int64 `json:"dead_letters,omitempty"` // nil if that is not known
	Since       int64  `json:"since,omitempty"`        // from when they are counted, in milliseconds
	Incomplete  bool   `json:"incomplete,omitempty"`   // the page lacks events, so there may be more

	Open *openLettersView `json:"open_dead_letters,omitempty"`
	// IsUnknown says that no source of the page has a group of this name.
	IsUnknown bool `json:"unknown,omitempty"`
	// Pause describes a pause that no member has met, and that no note reports therefore.
	Pause string `json:"pause,omitempty"`

	LastDelivery int64 `json:"last_delivery,omitempty"` // in milliseconds
	// BeginsLate says that the log has events from before Since that the checks would cover, and that the page has not
	// read.
	BeginsLate bool `json:"begins_late,omitempty"`
}

// buildGroupSummary returns the summary of a group. It has only the name if the report does not know the group.
func buildGroupSummary(r *findings.Report, group string, incomplete bool) summaryView {
	topics := slices.DeleteFunc(slices.Clone(r.Topics), func(t findings.Topic) bool { return t.Group != group })
	if len(topics) == 0 {
		return summaryView{checksView: checksView{Group: group}}
	}

	v := summaryView{checksView: summarizeGroupChecks(topics), Ongoing: r.OngoingKinds(group, "")}
	v.Labels = map[findings.Question]string{}
	for question := range v.Checks {
		v.Labels[question] = findings.CheckLabel(question, topics, v.Ongoing[question])
	}
	var lag, deadLetters int64
	for _, t := range topics {
		deadLetters += t.DeadLettered
		v.LastDelivery = max(v.LastDelivery, t.LastDelivery.UnixMilli())
		v.OldestWaitingMs = max(v.OldestWaitingMs, t.OldestWaitingMs)
		if t.Lag == nil {
			v.TopicsWithoutLag++
		} else {
			lag += *t.Lag
			v.PartitionsWithoutLag += t.PartitionsWithoutLag
		}
	}

	if v.TopicsWithoutLag < len(topics) {
		v.Lag = &lag
	}
	if r.Lines > 0 {
		v.DeadLetters = &deadLetters
		v.Since = totalsStartTime(r).UnixMilli()
		v.Incomplete = incomplete
	}
	return v
}

// dropAdviceAboutLogs is for a page without an audit log, which says once what a log would add.
func (v *summaryView) dropAdviceAboutLogs() {
	mentionsLog := func(sentence string) bool { return strings.Contains(sentence, "audit log") }
	for question, reason := range v.Reasons {
		sentences := slices.DeleteFunc(strings.SplitAfter(reason, ". "), mentionsLog)
		v.Reasons[question] = strings.TrimSpace(strings.Join(sentences, ""))
	}
}

// totalsStartTime returns from when a report has the totals of its topics. A full window evicts them only in steps.
func totalsStartTime(r *findings.Report) time.Time {
	if r.To.Sub(r.From) < FindingsWindow {
		return r.From
	}
	return r.From.Truncate(FindingsWindow / ledger.PeriodsInWindow)
}
