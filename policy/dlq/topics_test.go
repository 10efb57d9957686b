package dlq

import (
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/policy"
)

// admin returns a client for the actions of an operator.
func (r *rig) admin() *kadm.Client {
	r.t.Helper()
	cl, err := kgo.NewClient(append(r.read, kgo.SeedBrokers(r.cluster.ListenAddrs()...))...)
	if err != nil {
		r.t.Fatal(err)
	}
	r.t.Cleanup(cl.Close)
	return kadm.NewClient(cl)
}

func (r *rig) setTopicConfig(topic, key, value string) {
	r.t.Helper()
	results, err := r.admin().AlterTopicConfigs(r.t.Context(), []kadm.AlterConfig{{Name: key, Value: &value}}, topic)
	if err != nil || results[0].Err != nil {
		r.t.Fatalf("setting %s of %s: %v, %v", key, topic, err, results)
	}
}

// TestTopicIsMadeAnew: an operator empties a dead-letter topic by deleting it and creating it again.
func TestTopicIsMadeAnew(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.start(map[string]any{"on_failure": []string{"spool", "withhold"}})
	r.keep(3)
	r.kept[3] = policy.Record{Offset: 3, Value: incompressible(1_000_000)} // large dead letters have their own client

	for offset, size := range map[int64]string{0: "small", 3: "large"} {
		if v := r.decide(r.request(5, reject(offset, offset))); !hasProduced(v, 1) {
			t.Fatalf("%s record: got verdict %+v, want 1 produced dead letter", size, v)
		}
	}

	adm := r.admin()
	if _, err := adm.DeleteTopic(t.Context(), "dlq.orders"); err != nil {
		t.Fatal(err)
	}
	if _, err := adm.CreateTopic(t.Context(), 2, 1, nil, "dlq.orders"); err != nil {
		t.Fatal(err)
	}

	for _, offset := range []int64{1, 3} { // the first ones may fail, and then the policy knows
		if v := r.decide(r.request(5, reject(offset, offset))); len(v.Edits) != 0 {
			t.Fatalf("verdict: got %+v, want no edits", v)
		}
		testkit.Eventually(t, "the spool is empty", func() bool { return len(r.spool()) == 0 })
	}

	if v := r.decide(r.request(5, reject(2, 2))); !hasProduced(v, 1) {
		t.Errorf("verdict: got %+v, want 1 produced dead letter", v)
	}
	r.distinct("dlq.orders", 3)
}

// TestTopicIsMadeAgain: the policy creates a topic again that it created before and somebody has deleted.
func TestTopicIsMadeAgain(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.start(map[string]any{
		"topic":      "dlq.made",
		"create":     map[string]any{"replication": 1},
		"on_failure": []string{"withhold"},
		"budget":     "5s",
	}) // enough time for the client to learn that the topic is gone

	r.keep(2)
	if v := r.decide(r.request(5, reject(0, 0))); !hasProduced(v, 1) {
		t.Fatalf("verdict: got %+v, want 1 produced dead letter", v)
	}
	if _, err := r.admin().DeleteTopic(t.Context(), "dlq.made"); err != nil {
		t.Fatal(err)
	}

	testkit.Eventually(t, "a letter is produced", func() bool {
		return hasProduced(r.decide(r.request(5, reject(1, 1))), 1)
	})
}

// TestTopicCannotBeMade: the reason says why the topic could not be created, not only that it is missing.
func TestTopicCannotBeMade(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.cluster.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.CreateTopics}, Err: kerr.TopicAuthorizationFailed, Count: -1})
	r.start(map[string]any{
		"topic":      "dlq.made",
		"budget":     "5s",
		"create":     map[string]any{"replication": 1},
		"on_failure": []string{"withhold"},
	})

	r.keep(1)
	const want = "UNKNOWN_TOPIC_OR_PARTITION, and the topic could not be made: TOPIC_AUTHORIZATION_FAILED"
	if v := r.decide(r.request(5, reject(0, 0))); results(v) != "withheld" || !strings.Contains(v.Reason, want) {
		t.Errorf("verdict: got %+v, want withheld with reason %q", v, want)
	}
}

// TestTopicIsThereAlready: if the topic exists, the policy needs neither the permission to create it nor the
// controller.
func TestTopicIsThereAlready(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	fault := r.cluster.Fault(kfake.Fault{
		Keys:  []kmsg.Key{kmsg.CreateTopics},
		Err:   kerr.TopicAuthorizationFailed,
		Count: -1,
	})

	r.start(map[string]any{"create": map[string]any{"replication": 1}, "on_failure": []string{"withhold"}})
	r.keep(3)
	for offset := range int64(3) {
		if v := r.decide(r.request(5, reject(offset, offset))); !hasProduced(v, 1) {
			t.Fatalf("verdict: got %+v, want 1 produced dead letter", v)
		}
	}

	if n := fault.Hits(); n != 0 {
		t.Errorf("requests to create the topic: got %d, want 0", n)
	}
}
