package e2e

import (
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/e2e/attack"
	"github.com/ackproxy/ackproxy/e2e/client"
	"github.com/ackproxy/ackproxy/e2e/kafka"
	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/policy"
)

// A rule rejects nothing that franz-go releases automatically. A retried record has a dead letter if its member dies in
// the last delivery. A restart after a typo keeps the rules.
func TestRulesDoNoHarm(t *testing.T) {
	c := sharedCluster(t, oneBroker)
	sideBySide(t, map[string]func(*testing.T){
		"clean-stop":       func(t *testing.T) { cleanStop(t, c, client.Kgo, "proxied") },
		"paused-partition": func(t *testing.T) { pausedPartition(t, c) },
		"late-release":     func(t *testing.T) { releaseAfterLeavingSession(t, c) },
		"last-delivery":    func(t *testing.T) { diesInLastDelivery(t, c) },
		"typo":             func(t *testing.T) { restartAfterTypo(t, c) },
	})
}

const rejectReleases = "rules: [{name: no-retries, match: {type: release}, do: {change: reject}}]"

// A member stops in the middle of a backlog, and another one finishes it. No application releases a record.
func cleanStop(t *testing.T, c *kafka.Cluster, kind client.Kind, path string) {
	const records = 2000
	r := newRulesRig(t, c, rejectReleases, true)
	r.produceBatches(records / 500)
	g := group(t, c, path, nil)
	slow := r.worker(kind, g, 0)
	slow.Work = 5 * time.Millisecond
	first := start(t, slow)
	testkit.Within(t, 2*time.Minute, "a poll", func() bool {
		return slices.ContainsFunc(first.Events(), func(e client.Event) bool { return e.Event == "poll" })
	})
	noError(t, first.Stop())
	second := start(t, r.worker(kind, g, 1))
	r.awaitSettled(g)
	noError(t, second.Stop())
	missed := records - len(acceptances(first, second))
	t.Logf("%d of %d records never accepted", missed, records)
	if missed > 0 {
		t.Error("want none")
	}
}

// franz-go releases what it has fetched ahead from a partition that the application pauses.
func pausedPartition(t *testing.T, c *kafka.Cluster) {
	const records = 1000
	r := newRulesRig(t, c, rejectReleases, true)
	r.produceBatches(records / 500)
	g := group(t, c, "g", nil)
	cl, err := kgo.NewClient(kgo.SeedBrokers(r.proxy.Bootstrap()), kgo.ShareGroup(g), kgo.ConsumeTopics(r.topic))
	noError(t, err)
	defer cl.Close()
	seen := cl.PollFetches(within(t, time.Minute)).NumRecords()
	testkit.Within(t, time.Minute, "the batch that is fetched ahead", func() bool { return len(r.deliveries(g)) == 2 })
	cl.PauseFetchTopics(r.topic)
	testkit.Within(t, time.Minute, "its Release", func() bool {
		seen += cl.PollFetches(within(t, 100*time.Millisecond)).NumRecords()
		return r.logs(`"type":"release"`)
	})
	cl.ResumeFetchTopics(r.topic)
	if r.logs(`"action":"change"`) {
		t.Fatalf("the rule has rejected %d records that the application has never seen", records-seen)
	}
}

// franz-go's Release can also come after the fetch that takes the paused partition out of the share session.
func releaseAfterLeavingSession(t *testing.T, c *kafka.Cluster) {
	r := newRulesRig(t, c, rejectReleases, true)
	r.produce(3)
	topics, err := c.Admin().ListTopics(t.Context(), r.topic)
	noError(t, err)
	id := [16]byte(topics[r.topic].ID)
	conn, err := attack.Dial(r.proxy.Bootstrap(), "")
	noError(t, err)
	defer conn.Close()
	m := attack.Member{Group: group(t, c, "g", nil), ID: "AAAAAAAAAAAAAAAAAAAAAw"}
	noError(t, conn.Join(m, r.topic))
	_, err = conn.Acquire(&m, id, 3)
	noError(t, err)
	forget := m.Fetch(0).(*kmsg.ShareFetchRequest)
	forget.ForgottenTopicsData = []kmsg.ShareFetchRequestForgottenTopicsData{{TopicID: id, Partitions: []int32{0}}}
	_, err = conn.Ask(forget)
	noError(t, err)
	m.Epoch++
	_, err = conn.Ask(m.Acknowledge(attack.Ack{Topic: id, Last: 2, Types: []int8{policy.Release}}))
	noError(t, err)
	testkit.Within(t, time.Minute, "the Release", func() bool { return r.logs(`"type":"release"`) })
	if r.logs(`"action":"change"`) {
		t.Error("the rule has rejected the records, want the Release to stay")
	}
}

// A rule retries a Reject, and the member dies in the last delivery. Each record gets one dead letter.
func diesInLastDelivery(t *testing.T, c *kafka.Cluster) {
	r := newRulesRig(t, c, "rules: [{name: retry, match: {type: reject, key: key-1, client_id: other-*}, do: {change: release}}]", true)
	r.produce(3)
	topics, err := c.Admin().ListTopics(t.Context(), r.topic)
	noError(t, err)
	id := [16]byte(topics[r.topic].ID)
	conn, err := attack.Dial(r.proxy.Bootstrap(), "")
	noError(t, err)
	defer conn.Close()
	m := attack.Member{Group: group(t, c, "g", map[string]string{"share.delivery.count.limit": "2"}), ID: "AAAAAAAAAAAAAAAAAAAAAg"}
	noError(t, conn.Join(m, r.topic))
	_, err = conn.Acquire(&m, id, 3)
	noError(t, err)
	_, err = conn.Ask(m.Acknowledge(attack.Ack{Topic: id, Last: 2, Types: []int8{policy.Release}})) // as another proxy's rule would send it
	noError(t, err)
	m.Epoch++
	_, err = conn.Acquire(&m, id, 3)
	noError(t, err, conn.Close())
	r.awaitSettled(m.Group)
	if !slices.ContainsFunc(r.awaitLetters(3), func(letter *kgo.Record) bool { return string(letter.Key) == "key-1" }) {
		t.Error("no dead letter has the key key-1")
	}
	noError(t, r.proxy.Stop())
	r.awaitLetters(3)
}

func restartAfterTypo(t *testing.T, c *kafka.Cluster) {
	r := newRulesRig(t, c, "rules: [{name: retry, match: {type: reject}, do: {change: release}}]", false)
	r.produce(1)
	noError(t, r.proxy.Kill(), os.WriteFile(r.file, []byte("rules: [{name: retry, match: {type: rejetc}}]"), 0o600), r.proxy.Restart(t.Context()))
	spec := r.worker(client.Kgo, group(t, c, "g", nil), 0)
	spec.Failures = 100
	m := start(t, spec)
	r.awaitSettled(m.Group)
	noError(t, m.Stop())
	if n := len(acks(time.Time{}, m)); n != policy.DefaultDeliveryLimit {
		t.Errorf("the record was delivered %d times, want %d by the last good rules", n, policy.DefaultDeliveryLimit)
	}
	if !r.hasMetric(`rules_stale{policy="rules"} 1`) || !strings.Contains(r.proxy.Logs(100), "last good rules") {
		t.Error("the metric and the log must say that the rules are stale")
	}
}
