package fleet

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/view/live"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/view/openletters"
	"github.com/ackproxy/ackproxy/internal/inspect/source"
	"github.com/ackproxy/ackproxy/internal/util/contexts"
	"github.com/ackproxy/ackproxy/internal/util/metriclabel"
	"github.com/ackproxy/ackproxy/internal/util/panics"
)

const (
	countInterval = 10 * time.Second
	// countMaxAge is how long a count stays current while the next one hangs.
	countMaxAge = 2 * time.Minute
)

var (
	countedDesc = registerDesc("open_dead_letters_counted",
		"1 while the count of open dead letters is current, and no DLQ topic is known to be missing from it. Otherwise 0.")
	openDesc = registerDesc("open_dead_letters",
		"Records whose dead letter is neither replayed, discarded nor accepted later, without the unconfirmed and scheduled ones. Absent if there has been no dead letter, and while the number is unknown.",
		"group", "topic")
	oldestOpenDesc = registerDesc("oldest_open_dead_letter_timestamp_seconds",
		"When the oldest open dead letter was written, in seconds since 1970. Absent if there is none, and while that is unknown.",
		"group", "topic")
	unconfirmedDesc = registerDesc("unconfirmed_dead_letters",
		"Records with a dead letter that may have been delivered again, so that they do not count as open. Absent if there has been no dead letter, and while the number is unknown.",
		"group", "topic")
	oldestUnconfirmedDesc = registerDesc("oldest_unconfirmed_dead_letter_timestamp_seconds",
		"When the oldest unconfirmed dead letter was written, in seconds since 1970. Absent if there is none, and while that is unknown.",
		"group", "topic")
	scheduledDesc = registerDesc("scheduled_dead_letters",
		"Records that wait for the next round of a scheduled retry. They do not count as open. Absent if there are none, and while the number is unknown.",
		"group", "topic")
	nextDueDesc = registerDesc("next_due_dead_letter_timestamp_seconds",
		"When the first scheduled dead letter is due, in seconds since 1970. Absent if there is none, and while that is unknown.",
		"group", "topic")
)

// deadLetterWatcher has the latest count of open dead letters.
type deadLetterWatcher struct {
	latest atomic.Pointer[timedCount]
}

type timedCount struct {
	openletters.Result
	countedAt time.Time
}

// current returns nil if there is no recent count.
func (w *deadLetterWatcher) current() *openletters.Result {
	count := w.latest.Load()
	if count == nil || time.Since(count.countedAt) > countMaxAge {
		return nil
	}
	return &count.Result
}

func (w *deadLetterWatcher) byGroup() live.OpenDeadLetters {
	result := w.current()
	if result == nil {
		return live.OpenDeadLetters{}
	}

	groups := map[string]live.GroupDeadLetters{}
	for _, count := range result.Counts {
		sum := groups[count.Group]
		if count.Open > 0 && (sum.Open == 0 || count.Oldest.Before(sum.Oldest)) {
			sum.Oldest = count.Oldest
		}
		if count.Scheduled > 0 && (sum.Scheduled == 0 || count.NextDue.Before(sum.NextDue)) {
			sum.NextDue = count.NextDue
		}
		sum.Scheduled += count.Scheduled
		sum.AwaitingGroup += count.AwaitingGroup
		sum.Open += count.Open
		sum.Unconfirmed += count.Unconfirmed
		groups[count.Group] = sum
	}
	return live.OpenDeadLetters{ByGroup: groups, IsComplete: result.Problem == ""}
}

// WatchDeadLetters counts the open dead letters of the selected groups, until ctx is cancelled.
func (p *Page) WatchDeadLetters(ctx context.Context, clusters []openletters.Cluster, warn source.Warn) {
	counter, err := openletters.New(clusters, p.groups.matches, openletters.Limits{})
	if err != nil {
		warn("open dead letters are not counted: " + err.Error())
		return
	}
	defer counter.Close()

	bugs := panics.NewLog(warn) // the other metrics must go on
	hasWarned := false
	for {
		result := openletters.Result{Problem: "an internal error"}
		bugs.Guard("the count of open dead letters", func() {
			result = counter.Count(ctx, p.topicsOfGroups())
		})
		if ctx.Err() != nil {
			return
		}
		p.deadLetters.latest.Store(&timedCount{Result: result, countedAt: time.Now()})
		if result.Problem != "" && !hasWarned {
			warn("open dead letters are not counted, or not all of them: " + result.Problem)
		}
		hasWarned = result.Problem != ""

		if contexts.Sleep(ctx, countInterval) != nil {
			return
		}
	}
}

func (p *Page) topicsOfGroups() (known []openletters.GroupTopic) {
	if snapshot := p.lag.Latest(); snapshot != nil {
		for _, group := range snapshot.Groups {
			for _, partition := range group.Partitions {
				known = append(known, openletters.GroupTopic{Group: partition.Group, Topic: partition.Topic})
			}
		}
	}
	for _, topic := range p.live.LatestTopics() { // the brokers may hide a group that the audit log has
		known = append(known, openletters.GroupTopic{Group: topic.Group, Topic: topic.Topic})
	}
	return slices.Compact(known)
}

func (p *Page) collectOpenDeadLetters(out chan<- prometheus.Metric) {
	result := p.deadLetters.current()
	counted := 0.0
	if result != nil && result.Problem == "" {
		counted = 1
	}
	out <- prometheus.MustNewConstMetric(countedDesc, prometheus.GaugeValue, counted)
	if result == nil {
		return
	}

	open := newLetterGauges()
	unconfirmed := newLetterGauges()
	scheduled := newLetterGauges()
	for _, count := range result.Counts {
		labels := labelValues{optionalLabel(count.Group), metriclabel.Of(count.Topic)}
		open.add(labels, count.Open, count.Oldest)
		unconfirmed.add(labels, count.Unconfirmed, count.OldestUnconfirmed)
		if count.Scheduled > 0 {
			scheduled.add(labels, count.Scheduled, count.NextDue)
		}
	}
	open.records.emitMetrics(out, openDesc, 2)
	open.oldest.emitMetrics(out, oldestOpenDesc, 2)
	unconfirmed.records.emitMetrics(out, unconfirmedDesc, 2)
	unconfirmed.oldest.emitMetrics(out, oldestUnconfirmedDesc, 2)
	scheduled.records.emitMetrics(out, scheduledDesc, 2)
	scheduled.oldest.emitMetrics(out, nextDueDesc, 2)
}

// letterGauges has the metrics of the dead letters in one state.
type letterGauges struct{ records, oldest gauges }

func newLetterGauges() letterGauges { return letterGauges{records: gauges{}, oldest: gauges{}} }

func (g letterGauges) add(labels labelValues, records int64, oldest time.Time) {
	g.records[labels] += float64(records)
	seconds := float64(oldest.Unix())
	if earlier, isSet := g.oldest[labels]; records > 0 && (!isSet || seconds < earlier) {
		g.oldest[labels] = seconds
	}
}
