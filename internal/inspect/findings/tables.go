package findings

import (
	"fmt"
	"slices"
	"strings"

	"github.com/ackproxy/ackproxy/internal/inspect/coverage"
	"github.com/ackproxy/ackproxy/internal/inspect/ledger"
	"github.com/ackproxy/ackproxy/internal/inspect/timeline"
	"github.com/ackproxy/ackproxy/internal/util/english"
	"github.com/ackproxy/ackproxy/internal/util/micros"
)

func newEmptyReport() *Report {
	return &Report{
		Proxies:  []string{},
		Findings: []Finding{},
		Notes:    []string{},
		Topics:   []Topic{},
		Pods:     []Pod{},
		Members:  []Member{},
	}
}

// buildReportTables returns a report with only its pods and members, and the rows of its topics without their check
// results.
func buildReportTables(v *ledger.View) (*Report, map[*ledger.Topic]*Topic) {
	report := newEmptyReport()
	report.From = ledger.TimeOf(v.Begin)
	report.To = ledger.TimeOf(v.End)
	report.Lines = v.Events
	if v.Begin > 0 && v.Begin < v.From {
		report.From = ledger.TimeOf(v.From)
	}

	for _, s := range v.Streams {
		if s.Events > 0 {
			report.Proxies = append(report.Proxies, coverage.ProxyOf(s.ID))
		}
	}

	report.LoneProxy = v.LoneProxy
	slices.Sort(report.Proxies)
	report.Proxies = slices.Compact(report.Proxies)

	topics := map[*ledger.Topic]*Topic{}
	row := func(t *ledger.Topic) *Topic {
		if topics[t] == nil {
			topics[t] = newTopicRow(t)
			topics[t].Timeline = buildTopicTimeline(v, t)
			topics[t].Deleted = v.Deleted[t]
			topics[t].Upstream = v.UpstreamOf(t)
			topics[t].DeliveryLimitAdvice = adviseDeliveryLimitQuery(v, t)
			topics[t].addPauseRisk(v, t)

			for _, p := range v.PausesOf(t) {
				topics[t].Pauses = append(topics[t].Pauses, Pause{
					Partition: p.Partition.Index,
					Since:     ledger.TimeOf(p.From),
					Until:     ledger.TimeOf(p.To),
				})
			}
		}

		return topics[t]
	}

	members := map[*ledger.Member]*Member{}
	for p, all := range v.Held {
		for _, h := range all {
			m := h.Batch.Member
			if h.Until == 0 && v.IsSelected(p.Topic) {
				if members[m] == nil {
					members[m] = newMemberRow(v, m)
				}
				members[m].Held += h.Size
				if since := ledger.TimeOf(h.Batch.Acquired); members[m].HeldSince.IsZero() ||
					since.Before(members[m].HeldSince) {
					members[m].HeldSince = since
				}
				row(p.Topic).Held += h.Size
			}
		}
	}

	var previous *ledger.Client
	for _, m := range v.Members {
		for _, s := range m.Series {
			if !v.IsSelected(s.Topic) || len(s.Cells) == 0 {
				continue
			}
			if members[m] == nil {
				members[m] = newMemberRow(v, m)
			}
			sum := s.Sum()
			members[m].Counts.Add(&sum.Counts)
			row(s.Topic).Counts.Add(&sum.Counts)
		}

		if members[m] == nil {
			continue
		}

		report.Members = append(report.Members, *members[m])
		if m.Client != previous {
			total := m.Client.Periods.Sum()
			report.Pods = append(report.Pods, Pod{
				Group:    m.Group,
				Proxy:    m.Client.Proxy,
				ClientID: m.Client.ID,
				Hold:     summarizeHoldTimes(&total.Holds),
			})
			previous = m.Client
		}

		pod := &report.Pods[len(report.Pods)-1]
		pod.Members++
		pod.Counts.Add(&members[m].Counts)
	}

	for key, t := range v.Sums {
		switch key.Kind {
		case ledger.OutcomeRepeated:
			row(key.Topic).Repeated += t.Records
		case ledger.OutcomeLost:
			row(key.Topic).Lost += t.Records
		case ledger.OutcomeReplayed:
			row(key.Topic).Replayed += t.Records
		case ledger.OutcomeArchived:
			row(key.Topic).GivenUp += t.Records
		}
	}

	for t, accounts := range v.Accounts {
		limited := v.LimitsByGroup[t.Group.Name] != nil
		needsRow := topics[t] != nil || limited || t.Blind || v.BrokerGroup(t) != nil || t.ID == ""
		concernsGroup := func(report *ledger.Refusals) bool { return report.ConcernsGroup }
		if needsRow || slices.ContainsFunc(v.Refused[t.Group.Name], concernsGroup) {
			row(t).addAccounts(v, accounts)
		}
	}
	return report, topics
}

func newTopicRow(t *ledger.Topic) *Topic {
	total := t.Periods.Sum()
	return &Topic{
		Group:              t.Group.Name,
		Topic:              t.Title(),
		SourceTopic:        t.SourceTopic,
		FailedRounds:       t.Total.Sum().FailedRounds,
		LockMs:             t.Lock.Milliseconds(),
		DeadLettered:       max(total.Letters, 0),
		Hold:               summarizeHoldTimes(&total.Holds),
		AcceptedAtDelivery: append([]int64{}, total.Accepted...),
		Policies:           t.PolicyCounts(),
	}
}

func newMemberRow(v *ledger.View, m *ledger.Member) *Member {
	return &Member{
		Group:     m.Group,
		Proxy:     m.Client.Proxy,
		ClientID:  m.Client.ID,
		MemberID:  m.ID,
		Principal: m.Principal,
		Host:      m.Host,
		FirstSeen: ledger.TimeOf(m.FirstSeen),
		LastSeen:  ledger.TimeOf(m.LastSeen),
		Gone:      v.IsGone(m),
	}
}

// addAccounts adds to the row of a topic what is kept for each partition.
func (topic *Topic) addAccounts(v *ledger.View, accounts []*ledger.Account) {
	var lag int64
	known := false
	unknown := false
	for _, account := range accounts {
		topic.Balance.Add(&account.Balance)
		topic.Spooled += account.Spooled
		topic.MaybeArchived += account.MaybeArchived
		topic.OldestWaitingMs = max(topic.OldestWaitingMs, v.OldestWait(account).Milliseconds())

		if at := ledger.TimeOf(account.LastDelivery); at.After(topic.LastDelivery) {
			topic.LastDelivery = at
		}
		if account.Broker != nil && account.Broker.Lag != nil {
			lag += *account.Broker.Lag
			known = true
		} else if account.LastDelivery > 0 {
			unknown = true
		}
	}

	if known && !unknown {
		topic.Lag = &lag
	}
}

// collectReportNotes returns what a reader should know, although it may be normal.
func collectReportNotes(v *ledger.View) []string {
	notes := append([]string{}, unconfirmedRefusalNotes(v)...)
	notes = append(notes, settledRenewNotes(v)...)
	if slices.ContainsFunc(v.Members, func(m *ledger.Member) bool { return m.NoAddress }) {
		notes = append(notes,
			"A proxy logs no client addresses, so hosts behind it cannot be named or compared. Give each pod its own client id.")
	}

	var outage *ledger.SharedOutage // the latest without a finding
	for _, t := range v.Topics() {
		notes = append(notes, policyNotes(topicName(t.Title())+" ("+groupName(t.Group.Name)+")", t.PolicyCounts(),
			v.RuleNote)...)
		for _, o := range v.Failures[t].Outages {
			if o.Stalled.To == 0 && (outage == nil || o.From > outage.From) {
				outage = &o
			}
		}

		var late int64
		for _, account := range v.Accounts[t] {
			late += account.LateDeadLetters
		}

		if late > 0 {
			notes = append(notes,
				fmt.Sprintf("%s in %s (%s) got a dead letter, although a consumer had finished processing and sent "+
					"a late Accept. A redrive would repeat that processing.",
					english.GroupedCount(late, "record"), topicName(t.Title()), groupName(t.Group.Name)))
		}
	}

	if outage != nil {
		notes = append(notes, strings.Join(describeOutage(outage), " "))
	}

	notes = append(notes, unconfirmedGapNotes(v)...)
	if unseen := v.UnseenDeliveries(); unseen > 0 {
		notes = append(notes,
			fmt.Sprintf("%s %s redelivered, but the earlier delivery is not in these logs, so the cause is unknown. "+
				"Either a proxy's log is missing, or the earlier delivery went to a consumer that had just "+
				"disconnected.",
				english.GroupedCount(unseen, "record"), english.OneOrMany(unseen, "was", "were")))
	}
	return notes
}

// buildTopicTimeline divides the period of the report into equal parts.
func buildTopicTimeline(v *ledger.View, t *ledger.Topic) (line Timeline) {
	from := max(v.Begin, v.From)
	length := max(v.End.Sub(from), 1)
	part := func(at micros.Time) int64 {
		return min(int64(max(at.Sub(from), 0)*TimelineParts/length), TimelineParts-1)
	}
	for i := range t.Total.Cells {
		c := &t.Total.Cells[i]
		line.Accepted[part(c.Start)] += c.Accepted
		line.Failed[part(c.Start)] += c.Failed() + c.Unconfirmed
	}
	return line
}

func summarizeHoldTimes(h *timeline.Histogram) Hold {
	millis := func(share float64) float64 { return float64(h.Quantile(share)) / 1000 }
	return Hold{Records: h.Count(), P50Ms: millis(0.5), P90Ms: millis(0.9), P99Ms: millis(0.99), MaxMs: millis(1)}
}
