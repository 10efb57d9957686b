package dlq

import (
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/ackproxy/ackproxy/internal/testkit"
)

func TestMoreThanMaxLetters(t *testing.T) {
	t.Parallel()
	for _, result := range []string{"produced", "spooled"} {
		r := newRig(t)
		if result == "spooled" {
			r.down(kerr.NotEnoughReplicas)
			r.config["budget"] = "100ms"
		}
		r.start(map[string]any{"max_letters": 10})
		r.keep(25)
		q := r.request(5, reject(0, 24))
		q.Partitions = append(q.Partitions, q.Partitions[0])
		q.Partitions[1].Index = 2
		v := r.decide(q)
		if len(v.Edits) > 0 || !strings.Contains(v.Reason, "50 "+result) || len(v.DeadLetters) != 2 || v.DeadLetters[1].Last != 24 {
			t.Fatalf("verdict %+v", v)
		}
		if result == "produced" {
			r.letters("dlq.orders", 50)
		} else if n := len(r.spool()); n != 50 {
			t.Errorf("%d in the spool", n)
		}
	}
}

// The client repeats a withheld acknowledgement, or the records are delivered again.
func TestRetrySkipsWrittenLetters(t *testing.T) {
	t.Parallel()
	for _, delivery := range []int16{1, 2} {
		r := newRig(t)
		r.start(map[string]any{"unavailable": "on_failure", "on_failure": []string{"withhold"}})
		r.keep(15)
		if v := r.decide(r.request(1, reject(0, 24))); len(v.Edits) != 1 || !strings.Contains(v.Reason, "15 produced, 10 withheld") {
			t.Fatalf("verdict %+v", v)
		}
		r.keep(25)
		if v := r.decide(r.request(delivery, reject(0, 24))); len(v.Edits) > 0 || v.Reason != "dead letters: 10 produced" {
			t.Fatalf("verdict %+v", v)
		}
		r.letters("dlq.orders", 25)
		r.ahead.Add(int64(time.Hour))
		if v := r.decide(r.request(1, reject(0, 24))); v.Reason != "dead letters: 25 produced" {
			t.Errorf("after a reset: %+v", v)
		}
	}
}

func TestInferMoreThanMaxLetters(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.start(map[string]any{"max_letters": 10, "infer": true})
	r.keep(25)
	expired := r.lapse(0, 5)
	expired.Acquired[0].Last = 24
	r.policy.Lapsed(expired)
	testkit.Eventually(t, "the range is handled", func() bool { return !r.policy.archived.busy() })
	if n := value(r.policy.metrics.lostWithout); n != 0 {
		t.Fatalf("%v are lost", n)
	}
	r.distinct("dlq.orders", 25)
}
