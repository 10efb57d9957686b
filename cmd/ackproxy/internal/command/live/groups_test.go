package live

import (
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/view/fleet"
	"github.com/ackproxy/ackproxy/internal/inspect/source/kafkalog"
	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/internal/testkit/logtest"
)

// Two pages divide the groups, and both know of a gap.
func TestPagesShareAFleet(t *testing.T) {
	t.Parallel()
	seeds := kgo.SeedBrokers(testkit.Broker(t, kfake.SeedTopics(1, "audit")).ListenAddrs()...)
	l := &logtest.Log{Skew: time.Since(logtest.Start).Seconds() - 10}
	for _, group := range []string{"billing/eu", "shipping"} {
		m := l.Member("pod")
		m.Group = group
		m.Deliver(0, 0, 0, 1).Ack(1, "accept")
	}

	l.Control("pod", 2, `"kind":"gap","reason":"queue_full","lost":{"share.ack":1}`)
	producer, _ := kgo.NewClient(seeds, kgo.DefaultProduceTopic("audit"))
	defer producer.Close()

	for _, line := range l.Lines() {
		producer.ProduceSync(t.Context(), kgo.StringRecord(line))
	}

	for _, c := range []struct{ pattern, own, other string }{
		{"b?ll*", "billing/eu", "shipping"},
		{"!bill*", "shipping", "billing"},
	} {
		topic, _ := kafkalog.Open("audit", []kgo.Opt{seeds})
		defer topic.Close()

		matches, _ := newGroupMatcher([]string{c.pattern})
		page := fleet.NewPage(topic, func(string) {})
		page.SelectGroups(c.pattern, matches)
		go page.Run(t.Context())
		scrape := func() string {
			w := httptest.NewRecorder()
			page.Handler(true).ServeHTTP(w, httptest.NewRequest("GET", "/metrics", nil))
			return w.Body.String()
		}

		testkit.Eventually(t, "the gap in "+c.own, func() bool {
			return strings.Contains(scrape(), `group="`+c.own+`",kind="log_incomplete"`)
		})

		if strings.Contains(scrape(), c.other) { // parts of the last scrape may be older than the gap
			t.Errorf("%s shows %s", c.pattern, c.other)
		}
	}

	if _, err := newGroupMatcher([]string{"a", "!"}); err == nil {
		t.Error("an empty pattern is accepted")
	}
}
