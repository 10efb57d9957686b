package dlq

import (
	"fmt"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/policy"
)

// TestUnknownName rejects records of a topic whose name the proxy has not seen. No dead letter may go to a topic that
// is named after an id.
func TestUnknownName(t *testing.T) {
	t.Parallel()
	rule := func(match map[string]any, target string) map[string]any {
		return map[string]any{"match": match, "topic": target}
	}
	for name, c := range map[string]struct {
		config map[string]any
		target string // empty: there is none, and the dead letter fails
	}{
		"the template has it":             {nil, ""},
		"the target is fixed":             {map[string]any{"topic": "dlq.all"}, "dlq.all"},
		"the target has the group's name": {map[string]any{"topic": "dlq.{group}"}, "dlq.g1"},
		"a rule matches by it": {
			map[string]any{"topic": "dlq.all", "rules": []any{rule(map[string]any{"topic": "pay.*"}, "dlq.pay")}},
			"",
		},
		"a rule that matches not in any case": {map[string]any{"topic": "dlq.all", "rules": []any{
			rule(map[string]any{"topic": "pay.*", "group": "other"}, "dlq.pay")}}, "dlq.all"},
		"an earlier rule matches": {map[string]any{"rules": []any{rule(map[string]any{"group": "g1"}, "dlq.g1"),
			rule(map[string]any{"topic": "pay.*"}, "dlq.pay")}}, "dlq.g1"},
		"the rule's template has it": {
			map[string]any{"topic": "dlq.all", "rules": []any{rule(map[string]any{"group": "g1"}, "dlq.x.{topic}")}},
			"",
		},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t, kfake.SeedTopics(3, "dlq.all", "dlq.g1", "dlq.pay"))
			r.start(c.config)
			r.keep(1)
			q := r.request(1, reject(0, 0))
			q.Partitions[0].Topic = ""

			v := r.decide(q)
			if c.target != "" {
				if !hasProduced(v, 1) {
					t.Fatalf("verdict: got %+v, want 1 produced dead letter", v)
				}
				if l := r.letters(c.target, 1)[0]; header(l, "__dlq.errors.topic") != r.topic.String() {
					t.Errorf("headers: got %v, want the topic id in place of the name", l.Headers)
				}
				return
			}

			why := fmt.Sprintf("the name of topic %v is not known: no Metadata answer passed by; configure `source`",
				r.topic)
			if len(v.Edits) != 1 || v.Edits[0].Type != policy.Release || !strings.Contains(v.Edits[0].Reason, why) ||
				len(r.spool()) > 0 {
				t.Errorf("verdict: got %+v, want one Release with reason %q, and an empty spool", v, why)
			}
		})
	}
}

// TestUnknownNameAtTheLimit: the acknowledgement is withheld, because the record would be lost.
func TestUnknownNameAtTheLimit(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.start(nil)
	r.keep(1)
	q := r.request(5, reject(0, 0))
	q.Partitions[0].Topic = ""
	if v := r.decide(q); len(v.Edits) != 1 || v.Edits[0].Action != policy.Withhold || len(r.spool()) > 0 {
		t.Errorf("verdict: got %+v, want one Withhold and an empty spool", v)
	}
}

// TestUnknownNameIsAskedOnce: the source is asked only once for all records of a partition.
func TestUnknownNameIsAskedOnce(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.start(map[string]any{"source": r.address()})
	r.keep(3)
	fault := r.cluster.Fault(kfake.Fault{
		Keys:  []kmsg.Key{kmsg.Metadata},
		Err:   kerr.UnknownTopicID,
		Count: -1,
		When: func(q kmsg.Request) bool {
			m := q.(*kmsg.MetadataRequest)
			return len(m.Topics) > 0 && m.Topics[0].TopicID == r.topic
		},
	})

	q := r.request(1, reject(0, 2))
	q.Partitions[0].Topic = ""
	v := r.decide(q)
	if len(v.Edits) != 1 || v.Edits[0].Type != policy.Release ||
		!strings.Contains(v.Edits[0].Reason, "and `source` does not tell it") {
		t.Errorf("verdict: got %+v, want one Release because the source does not report the name", v)
	}
	if n := fault.Hits(); n != 1 {
		t.Errorf("lookups of the topic name: got %d, want 1", n)
	}
}

// TestSourceIsSilent: if the source does not answer and the name is not needed, the dead letter is written without it,
// while there is still time.
func TestSourceIsSilent(t *testing.T) {
	t.Parallel()
	r := newImpatientRig(t, kfake.SeedTopics(3, "dlq.all"))
	r.cluster.ControlKey(int16(kmsg.Metadata), func(q kmsg.Request) (kmsg.Response, error, bool) {
		r.cluster.KeepControl()
		m := q.(*kmsg.MetadataRequest)
		return nil, nil, len(m.Topics) > 0 && m.Topics[0].TopicID == r.topic
	})

	r.start(map[string]any{"source": r.address(), "topic": "dlq.all", "on_failure": []string{"release", "withhold"}})
	r.keep(1)
	q := r.request(1, reject(0, 0))
	q.Partitions[0].Topic = ""

	if v := r.decide(q); !hasProduced(v, 1) {
		t.Errorf("verdict: got %+v, want 1 produced dead letter", v)
	}
}

// TestInferredWithoutName: dead letters that cannot be written are counted.
func TestInferredWithoutName(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.start(map[string]any{"infer": true, "on_failure": []string{"spool", "withhold"}})
	r.keep(1)
	l := r.lapse(0, 5)
	l.Topic = ""
	r.policy.Lapsed(l)
	testkit.EventuallyAll(t, func(try *testkit.Attempt) {
		if n := value(r.policy.metrics.offsetsByState[stateForwarded]); n != 1 {
			try.Errorf("%v count as forwarded, want 1", n)
		}
		if n := value(r.policy.metrics.lostWithoutDLQ); n != 1 {
			try.Errorf("%v count as lost, want 1", n)
		}
	})

	if n := len(r.spool()); n > 0 {
		t.Errorf("%d are spooled, want none", n)
	}
}
