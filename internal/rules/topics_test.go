package rules

import (
	"strings"
	"testing"

	"github.com/ackproxy/ackproxy/internal/wiring"
)

func TestRetryTopicMatchesAsItsSourceTopic(t *testing.T) {
	t.Parallel()
	sourceTopics := func(group, topic string) string { return strings.TrimPrefix(topic, "retry."+group+".") }
	for _, c := range []struct {
		conditions, topic string
		sourceTopics      wiring.SourceTopics
		want              bool
	}{
		{"topic: orders", "retry.billing.orders", sourceTopics, true},
		{"topic: retry.billing.orders", "retry.billing.orders", sourceTopics, true},
		{"topic: retry.billing.orders, offsets: 0", "retry.billing.orders", sourceTopics, true},
		{"topic: orders", "retry.billing.orders", nil, false},
		{"topic: orders", "retry.shipping.orders", sourceTopics, false},
		{"topic: orders", "retry.billing.mail", sourceTopics, false},
		{"topic: orders, offsets: 0", "retry.billing.orders", sourceTopics, false},
		{"topic: orders, partitions: 0", "retry.billing.orders", sourceTopics, false},
	} {
		r := newRig(t, strings.Replace(retry, "reject", "reject, "+c.conditions, 1), Options{SourceTopics: c.sourceTopics})
		r.topic = c.topic
		if got := forwarded(r.decide(request("j", 2))) == "l"; got != c.want {
			t.Errorf("%s on %s: the rule acts: %v, want %v", c.conditions, c.topic, got, c.want)
		}
		if got := r.rules.MayHaveRetried(wiring.RetryRecord{Group: "billing", Topic: c.topic}); got != c.want {
			t.Errorf("%s on %s: MayHaveRetried is %v, want %v", c.conditions, c.topic, got, c.want)
		}
	}
}
