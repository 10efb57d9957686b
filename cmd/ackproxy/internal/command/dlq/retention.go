package dlq

import (
	"context"
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/internal/util/english"
	"github.com/ackproxy/ackproxy/policy/dlq/redrive"
)

// maxRetentionDays keeps a retention time within a time.Duration. A longer one is as good as none.
const maxRetentionDays = 100 * 365

// readRetentions returns retention.ms of the topics that delete by age. A topic whose settings the user may not read
// is missing.
func readRetentions(ctx context.Context, opts []kgo.Opt, topics []string) map[string]time.Duration {
	client, err := kgo.NewClient(opts...)
	if err != nil {
		return nil
	}
	defer client.Close()

	retentions := map[string]time.Duration{}
	described, _ := kadm.NewClient(client).DescribeTopicConfigs(ctx, topics...)
	for _, topic := range described {
		configs := map[string]string{}
		for _, config := range topic.Configs {
			configs[config.Key] = config.MaybeValue()
		}

		ms, err := strconv.ParseInt(configs["retention.ms"], 10, 64)
		isLimited := err == nil && ms >= 0 && ms < (maxRetentionDays*24*time.Hour).Milliseconds()
		if isLimited && strings.Contains(configs["cleanup.policy"], "delete") {
			retentions[topic.Name] = time.Duration(ms) * time.Millisecond
		}
	}
	return retentions
}

// deletionTime returns from when retention deletes the oldest open dead letter of a row, or zero.
func (i *inspection) deletionTime(row *redrive.Row) time.Time {
	retention, isLimited := i.retentions[row.DLQ]
	if !isLimited || row.Open <= 0 || row.Where != redrive.InTopic {
		return time.Time{}
	}
	return row.OldestOpenWritten.Add(retention).UTC()
}

// printDeletionTimes names the first deletion in each topic.
func (i *inspection) printDeletionTimes(out io.Writer, rows []redrive.Row) {
	first := map[string]time.Time{}
	for _, row := range rows {
		if at := i.deletionTime(&row); !at.IsZero() && (first[row.DLQ].IsZero() || at.Before(first[row.DLQ])) {
			first[row.DLQ] = at
		}
	}

	for _, topic := range i.topics {
		at, now := first[topic], time.Now()
		if at.IsZero() {
			continue
		}
		when := "at any moment"
		if at.After(now) {
			when = fmt.Sprintf("at %s, in about %s", at.Local().Format("2006-01-02 15:04 MST"), formatRoughly(at.Sub(now)))
		}
		fmt.Fprintf(out, "Kafka will delete the oldest open dead letter %s (the retention of %s).\n",
			when, english.Named("topic", topic))
	}
}

// formatRoughly rounds, so that a week less a minute is not "6 days" beside a date that is seven days away.
func formatRoughly(d time.Duration) string {
	const day = 24 * time.Hour
	switch {
	case d >= 2*day:
		return english.Count(int64(d.Round(day)/day), "day")
	case d >= 2*time.Hour:
		return english.Count(int64(d.Round(time.Hour)/time.Hour), "hour")
	}
	return english.Count(max(int64(d.Round(time.Minute)/time.Minute), 1), "minute")
}
