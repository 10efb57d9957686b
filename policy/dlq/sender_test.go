package dlq

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/policy"
)

// TestLargeLettersOfOtherTopics: a topic that accepts nothing does not delay large dead letters for other topics,
// neither new ones nor those from the spool.
func TestLargeLettersOfOtherTopics(t *testing.T) {
	t.Parallel()
	r := newRig(t, kfake.SeedTopics(3, "other", "dlq.other"))
	refused := r.cluster.Fault(kfake.Fault{
		Keys:  []kmsg.Key{kmsg.Produce},
		Topic: "dlq.orders",
		Err:   kerr.NotEnoughReplicas,
		Count: -1,
	})

	r.start(map[string]any{"budget": "5s", "on_failure": []string{"spool", "withhold"}})
	for o := range int64(2) {
		r.kept[o] = policy.Record{Offset: o, Value: incompressible(1_000_000)}
	}

	stuck := r.deciding(r.request(1, reject(0, 0)))
	other := func(when string) {
		t.Helper()
		q := r.request(1, reject(1, 1))
		q.Partitions[0].Topic = "other"
		if v := r.decide(q); !hasProduced(v, 1) {
			t.Errorf("%s: got verdict %+v, want 1 produced dead letter", when, v)
		}
	}

	testkit.Eventually(t, "it is produced", func() bool { return refused.Hits() > 0 })
	other("while another is produced")
	if v := <-stuck; !hasSpooled(v, 1) {
		t.Fatalf("verdict: got %+v, want 1 spooled dead letter", v)
	}

	before := refused.Hits()
	testkit.Eventually(t, "it is produced by the drainer", func() bool { return refused.Hits() > before })
	other("while another is drained")
}

// TestLargestRecord: the policy starts with the largest values that the configuration allows.
func TestLargestRecord(t *testing.T) {
	t.Parallel()
	const config = `{"cluster": {"bootstrap": ["127.0.0.1:1"]}, "max_record": "512MiB", "memory": "1024GiB", "on_failure": ["withhold"]}`
	p, err := New(t.Context(), "dlq", []byte(config), Deps{})
	if err != nil {
		t.Fatal(err)
	}
	p.Close()
}
