package fleet

import (
	"cmp"
	"maps"
	"strconv"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/ackproxy/ackproxy/internal/auditformat/proxystatus"
	"github.com/ackproxy/ackproxy/internal/inspect/findings"
	"github.com/ackproxy/ackproxy/internal/inspect/limitlog"
	"github.com/ackproxy/ackproxy/internal/inspect/roster"
	"github.com/ackproxy/ackproxy/internal/util/metriclabel"
)

// descriptions has every result of registerDesc.
var descriptions []*prometheus.Desc

func registerDesc(name, help string, labels ...string) *prometheus.Desc {
	desc := prometheus.NewDesc("ackproxy_fleet_"+name, help+" Only from ackproxy live.", labels, nil)
	descriptions = append(descriptions, desc)
	return desc
}

var (
	proxiesDesc = registerDesc("proxies",
		"Proxies that send heartbeats (alive), or that fell silent within the last hour without a stop (silent). The series for alive is absent during an outage of the audit topic.",
		"state")
	orphanedDesc = registerDesc("orphaned_records",
		"Records that were on their last delivery when their proxy crashed or fell silent, within the last hour.")
	recordsDesc = registerDesc("records_total",
		"Records of the audit topic that were read, or skipped as foreign, newer or conflict.", "result")
	lagDesc = registerDesc("lag_records", "Records of the audit topic that are not read yet.")
	upDesc  = registerDesc("topic_up", "1 while all partitions of the audit topic can be read.")

	shareLagDesc = registerDesc("share_lag_records",
		"Records of a partition that a share group has not settled, including acquired records. Absent while that is unknown.",
		"group", "topic", "partition")
	startDesc = registerDesc("share_start_offset",
		"Start offset of a share group in a partition: all records before it are settled. Absent while that is unknown.",
		"group", "topic", "partition")
	heldBackDesc = registerDesc("held_back",
		"1 while a pause or a rate limit holds back the deliveries to a share group, so that its lag says nothing about how many members it needs. Otherwise absent.",
		"group")
	findingsDesc = registerDesc("findings",
		"Findings of ackproxy report in the last ten minutes. Labels that do not apply are empty.",
		"kind", "group", "topic", "proxy")
	ongoingDesc = registerDesc("ongoing_findings",
		"Findings in ackproxy_fleet_findings that have not ended. The kinds broker, behind and limited have a cause.",
		"kind", "group", "topic", "proxy", "cause")
	lostDesc = registerDesc("lost_records",
		"Records that were lost in the last ten minutes, by the cause in ackproxy report. Absent if there are none.",
		"group", "topic", "proxy", "cause")
	deadLetteredDesc = registerDesc("dead_lettered_records",
		"Records that got a dead letter in the last ten minutes. Absent if there are none.", "group", "topic")
	checkDesc = registerDesc("check",
		"1 for the result of a check of ackproxy report (accounted, succeeds, keeps_up) about the last ten minutes: ok, finding or not_checked.",
		"group", "topic", "question", "answer")
	blockedDesc = registerDesc("blocked_seconds",
		"Age of the record that blocks a partition, across Renews. Absent unless the partition is blocked.",
		"group", "topic", "partition", "proxy")
)

// Describe implements prometheus.Collector.
func (p *Page) Describe(out chan<- *prometheus.Desc) {
	for _, desc := range descriptions {
		out <- desc
	}
}

// Collect implements prometheus.Collector.
func (p *Page) Collect(out chan<- prometheus.Metric) {
	p.collectLag(out)
	p.collectOpenDeadLetters(out)
	report := p.live.Report()
	collectFindings(out, report.Findings, newTopicLabels(report.Topics))
	collectLossesAndDeadLetters(out, report)
	collectChecks(out, joinRetryTopics(report.Topics))

	if p.monitor == nil {
		return
	}

	collectFetchLimits(out, report.Limits, p.monitor.cachedRoster())
	s := p.monitor.summarizeFleet()
	up := int64(0)
	if s.Complete() {
		up = 1
	}

	gauge := func(d *prometheus.Desc, n int64, labels ...string) {
		out <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, float64(n), labels...)
	}
	if p.monitor.topicOutage() == nil {
		gauge(proxiesDesc, s.alive, "alive")
	}
	gauge(proxiesDesc, int64(len(s.silent)), "silent")
	gauge(orphanedDesc, s.orphaned)
	gauge(lagDesc, s.Lag)
	gauge(upDesc, up)

	for result, n := range map[string]int64{
		"read":     s.eventCount,
		"foreign":  s.Foreign,
		"newer":    s.Newer,
		"conflict": s.Conflicts,
	} {
		out <- prometheus.MustNewConstMetric(recordsDesc, prometheus.CounterValue, float64(n), result)
	}
}

// gauges has the series of one metric by their label values. Different names can have the same label, and a registry
// refuses a series that comes twice.
type gauges map[labelValues]float64

type labelValues [5]string

func (g gauges) emitMetrics(out chan<- prometheus.Metric, desc *prometheus.Desc, labelCount int) {
	for values, value := range g {
		out <- prometheus.MustNewConstMetric(desc, prometheus.GaugeValue, value, values[:labelCount]...)
	}
}

// optionalLabel returns the label for a name, and leaves an absent name empty.
func optionalLabel(name string) string {
	if name == "" {
		return ""
	}
	return metriclabel.Of(name)
}

func (p *Page) collectLag(out chan<- prometheus.Metric) {
	starts := gauges{}
	lags := gauges{}
	for _, share := range p.lag.partitionsWithStartOffset() {
		labels := labelValues{metriclabel.Of(share.Group), metriclabel.Of(share.Topic),
			strconv.Itoa(int(share.Partition))}
		starts[labels] = float64(share.Start)
		if share.Lag != nil {
			lags[labels] += float64(*share.Lag)
		}
	}

	starts.emitMetrics(out, startDesc, 3)
	lags.emitMetrics(out, shareLagDesc, 3)
}

// collectFetchLimits uses two sources. Statuses show a rule before it has affected a fetch. Limit events also cover
// policies. The removal of a pod does not count, because the lag stays meaningful.
func collectFetchLimits(out chan<- prometheus.Metric, limits []findings.FetchLimit, fleet roster.Roster) {
	heldBack := gauges{}
	add := func(group string) {
		if len(heldBack) < maxSeries {
			heldBack[labelValues{metriclabel.Of(group)}] = 1
		}
	}

	for _, l := range limits {
		if l.State == limitlog.Active && l.Withholds() && l.AllMembers && !l.Leave {
			add(l.Group)
		}
	}

	for _, p := range fleet.Proxies {
		for _, g := range cmp.Or(p.Status, &proxystatus.Status{}).Groups {
			if g.Limit == proxystatus.Paused || g.Limit == proxystatus.Rate {
				add(g.Name)
			}
		}
	}
	heldBack.emitMetrics(out, heldBackDesc, 1)
}

// maxSeries bounds the series of a metric whose labels come from the log.
const maxSeries = 1000

func collectChecks(out chan<- prometheus.Metric, topics []findings.Topic) {
	checks := gauges{}
	for _, t := range topics[:min(len(topics), maxSeries)] {
		for question, result := range t.Checks {
			checks[labelValues{metriclabel.Of(t.Group), metriclabel.Of(t.Topic), string(question), string(result)}] = 1
		}
	}
	checks.emitMetrics(out, checkDesc, 4)
}

func collectFindings(out chan<- prometheus.Metric, found []findings.Finding, topics topicLabels) {
	counts := gauges{}
	blocked := gauges{}
	for _, kind := range findings.Kinds {
		counts[labelValues{string(kind)}] = 0 // so that a sum by kind is 0 and not absent
	}

	ongoing := maps.Clone(counts)
	for _, f := range found {
		labels := labelValues{string(f.Kind), optionalLabel(f.Group), topics.of(f.Group, f.Topic), optionalLabel(f.Proxy)}
		if _, known := counts[labels]; !known && len(counts) >= maxSeries {
			labels = labelValues{string(f.Kind)}
		}

		counts[labels]++
		if f.Ongoing {
			labels[4] = causeLabel(&f)
			ongoing[labels]++
		}
		if f.Kind == findings.Blocked && f.Ongoing && len(blocked) < maxSeries {
			place := labelValues{metriclabel.Of(f.Group), metriclabel.Of(f.Topic), strconv.Itoa(int(*f.Partition)),
				metriclabel.Of(f.Proxy)}
			blocked[place] = float64(f.AgeMs) / 1000
		}
	}

	counts.emitMetrics(out, findingsDesc, 4)
	ongoing.emitMetrics(out, ongoingDesc, 5)
	blocked.emitMetrics(out, blockedDesc, 4)
}

// causeLabel leaves out the causes of single records, of which one finding can have many.
func causeLabel(f *findings.Finding) string {
	if f.Kind == findings.Broker || f.Kind == findings.Behind || f.Kind == findings.Limited {
		for cause := range f.Causes { // it has one
			return string(cause)
		}
	}
	return ""
}

func collectLossesAndDeadLetters(out chan<- prometheus.Metric, report *findings.Report) {
	topics := newTopicLabels(report.Topics)
	lost := gauges{}
	for _, f := range report.Findings {
		// those have a dead letter, and an alert of their own
		if f.Kind != findings.Lost || f.Causes[findings.CauseNoPayload] > 0 {
			continue
		}
		for cause, records := range f.Causes {
			labels := labelValues{optionalLabel(f.Group), topics.of(f.Group, f.Topic), optionalLabel(f.Proxy), string(cause)}
			if len(lost) >= maxSeries {
				labels = labelValues{3: string(cause)}
			}
			lost[labels] += float64(records)
		}
	}

	lost.emitMetrics(out, lostDesc, 4)

	deadLetters := gauges{}
	for _, t := range report.Topics {
		if t.DeadLettered > 0 && len(deadLetters) < maxSeries {
			deadLetters[labelValues{metriclabel.Of(t.Group), topics.of(t.Group, t.Topic)}] += float64(t.DeadLettered)
		}
	}
	deadLetters.emitMetrics(out, deadLetteredDesc, 2)
}
