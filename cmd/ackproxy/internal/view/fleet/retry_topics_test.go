package fleet

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/view/openletters"
	"github.com/ackproxy/ackproxy/internal/inspect/findings"
	"github.com/ackproxy/ackproxy/internal/inspect/ledger"
	"github.com/ackproxy/ackproxy/policy/dlq/redrive"
)

// gatherGauges returns the values by name and label values, the latter in the order of the labels' names.
func gatherGauges(t *testing.T, collect func(chan<- prometheus.Metric)) map[string]float64 {
	registry := prometheus.NewRegistry()
	registry.MustRegister(prometheus.CollectorFunc(collect))
	families, err := registry.Gather()
	if err != nil {
		t.Fatal(err)
	}

	values := map[string]float64{}
	for _, family := range families {
		for _, metric := range family.Metric {
			words := []string{strings.TrimPrefix(family.GetName(), "ackproxy_fleet_")}
			for _, label := range metric.Label {
				words = append(words, label.GetValue())
			}
			values[strings.Join(slices.DeleteFunc(words, func(w string) bool { return w == "" }), " ")] = metric.Gauge.GetValue()
		}
	}
	return values
}

// wantGauges takes -1 for a series that must be absent.
func wantGauges(t *testing.T, got, want map[string]float64) {
	t.Helper()
	for series, value := range want {
		if actual, exists := got[series]; exists != (value >= 0) || (exists && actual != value) {
			t.Errorf("%s: want %v, and got the series %v", series, value, got)
		}
	}
}

func TestScheduledDeadLettersHaveTheirOwnMetrics(t *testing.T) {
	t.Parallel()
	page := new(Page)
	counts := []redrive.OpenCount{
		{Group: "billing", Topic: "orders", Scheduled: 7, NextDue: time.Unix(100, 0)},
		{Group: "shipping", Topic: "orders", Open: 2, Oldest: time.Unix(200, 0)},
	}
	page.deadLetters.latest.Store(&timedCount{Result: openletters.Result{Counts: counts}, countedAt: time.Now()})

	wantGauges(t, gatherGauges(t, page.collectOpenDeadLetters), map[string]float64{
		"scheduled_dead_letters billing orders":                    7,
		"next_due_dead_letter_timestamp_seconds billing orders":    100,
		"open_dead_letters billing orders":                         0,
		"oldest_open_dead_letter_timestamp_seconds billing orders": -1, // DeadLettersOpen goes by it
		"scheduled_dead_letters shipping orders":                   -1,
	})
}

func TestMetricsNameTheSourceTopicUnlessTheyHaveAPartition(t *testing.T) {
	t.Parallel()
	const retryTopic = "retry.billing.orders"
	checks := func(keepsUp findings.CheckResult) map[findings.Question]findings.CheckResult {
		return map[findings.Question]findings.CheckResult{findings.KeepsUp: keepsUp}
	}
	report := &findings.Report{
		Topics: []findings.Topic{
			{Group: "billing", Topic: "orders", DeadLettered: 1, Checks: checks(findings.OK)},
			{Group: "billing", Topic: retryTopic, SourceTopic: "orders", DeadLettered: 2, Checks: checks(findings.Found)},
			{Group: "audit", Topic: retryTopic, DeadLettered: 4},
		},
		Findings: []findings.Finding{
			{Kind: findings.Blocked, Group: "billing", Topic: retryTopic, Partition: new(int32(3)), Ongoing: true, AgeMs: 9000},
			{Kind: findings.Lost, Group: "billing", Topic: retryTopic, Causes: map[ledger.Cause]int64{"rejected": 5}},
		},
	}

	wantGauges(t, gatherGauges(t, func(out chan<- prometheus.Metric) {
		collectFindings(out, report.Findings, newTopicLabels(report.Topics))
		collectLossesAndDeadLetters(out, report)
		collectChecks(out, joinRetryTopics(report.Topics))
	}), map[string]float64{
		"dead_lettered_records billing orders":             3,
		"dead_lettered_records audit " + retryTopic:        4,
		"lost_records rejected billing orders":             5,
		"ongoing_findings billing blocked orders":          1,
		"blocked_seconds billing 3 _unknown " + retryTopic: 9,
		"check finding billing keeps_up orders":            1,
		"check ok billing keeps_up orders":                 -1,
	})
}
