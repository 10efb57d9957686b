package dlq

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/dlq/letter"
)

func TestRoute(t *testing.T) {
	t.Parallel()
	c, err := Parse([]byte(`{"cluster": {"bootstrap": ["k:1"]}, "clusters": {"east": {"bootstrap": ["k:2"]}}, "topic": "dlq.{topic}", "rules": [
		{"match": {"topic": "pay.*", "principal": "User:a*"}, "topic": "dlq.{group}.{topic}"},
		{"match": {"topic": "pay.*"}, "cluster": "east"},
		{"match": {"group": "all"}, "topic": "dlq.all"}]}`))
	if err != nil {
		t.Fatal(err)
	}

	long := strings.Repeat("x", 246)
	for _, s := range []struct{ group, topic, principal, cluster, target, problem string }{
		{"g", "orders", "", "", "dlq.orders", ""},
		{"my group/é", "pay.in", "User:ann", "", "dlq.my_group__.pay.in", ""},
		{"g", "pay.in", "User:bob", "east", "dlq.pay.in", ""},
		{"all", "orders", "", "", "dlq.all", ""},
		{"all", "dlq.all", "", "", "", errTargetIsSource.Error()},
		{"g", long, "", "", "dlq." + long[:228] + "-4afa9422b9df9f21", ""},
	} {
		to, err := c.resolveDestination(&letter.Letter{
			Group:     s.group,
			Topic:     s.topic,
			Principal: s.principal,
		})
		cluster, target := to.cluster, to.topic

		switch {
		case s.problem != "":
			if err == nil || !strings.Contains(err.Error(), s.problem) {
				t.Errorf("%+v: got error %v, want %q", s, err, s.problem)
			}
		case err != nil || cluster != s.cluster || target != s.target:
			t.Errorf("%+v: got destination %q %q, %v; want %q %q", s, cluster, target, err, s.cluster, s.target)
		}
	}
}

// Without the name of its topic, nobody can tell whether a rejected dead letter would return to that topic.
func TestUnnamedDeadLetterDoesNotLoop(t *testing.T) {
	t.Parallel()
	c, err := Parse([]byte(`{"cluster": {"bootstrap": ["k:1"]}, "topic": "dlq.all"}`))
	if err != nil {
		t.Fatal(err)
	}

	first, err := c.newRecord(&letter.Letter{Group: "g", Source: &policy.Record{}})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := c.newRecord(&letter.Letter{Group: "g", Source: &policy.Record{Headers: first.Headers}}); err == nil ||
		!strings.Contains(err.Error(), "is not known") {
		t.Error(err)
	}
}

// TestOtherCluster writes to two clusters, and creates the topics.
func TestOtherCluster(t *testing.T) {
	t.Parallel()
	r, east := newRig(t), newRig(t)
	r.start(map[string]any{
		"clusters": map[string]any{"east": east.address()},
		"create": map[string]any{"partitions": 4, "replication": 1,
			"retention": "30d"},
		"rules": []any{
			map[string]any{"match": map[string]any{"group": "g1"}, "cluster": "east", "topic": "dlq.{topic}.east"},
		},
	})

	r.keep(1)
	for _, group := range []string{"g1", "g2"} {
		q := r.request(1, reject(0, 0))
		q.GroupID = []byte(group)
		if v := r.decide(q); !hasProduced(v, 1) {
			t.Fatalf("%s: got verdict %+v, want 1 produced dead letter", group, v)
		}
	}

	if l := r.letters("dlq.orders", 1)[0]; header(l, "__dlq.errors.group") != "g2" {
		t.Errorf("headers: got %v, want group g2", l.Headers)
	}
	if l := east.letters("dlq.orders.east", 1)[0]; header(l, "__dlq.errors.group") != "g1" || l.Partition != 1 {
		t.Errorf("headers: got %v, want group g1, in partition 1", l.Headers)
	}

	if made := east.cluster.TopicInfo("dlq.orders.east"); east.cluster.PartitionInfo("dlq.orders.east", 3) == nil ||
		east.cluster.PartitionInfo("dlq.orders.east", 4) != nil || made.Configs["retention.ms"] == nil ||
		*made.Configs["retention.ms"] != "2592000000" {
		t.Errorf("created topic: got %+v, want 4 partitions and a retention of 30 days", made)
	}
}

// TestAgain rejects a dead letter from a dead-letter topic.
func TestAgain(t *testing.T) {
	t.Parallel()
	for _, again := range []bool{false, true} {
		r := newRig(t)
		r.start(map[string]any{"redeadletter": again, "create": map[string]any{"replication": 1}})
		first := letter.Letter{Group: "g0", Topic: "orders", Source: &policy.Record{Value: []byte("v")}}
		r.kept[0] = policy.Record{Value: []byte("v"), Headers: first.Headers(letter.KIP1191)}
		q := r.request(1, reject(0, 0))
		q.Partitions[0].Topic = "dlq.orders"

		v := r.decide(q)
		if !again {
			namesItself := len(v.DeadLetters) == 1 && v.DeadLetters[0].Topic == "dlq.orders" &&
				v.DeadLetters[0].PayloadReason == policy.AlreadyDeadLetter
			if !namesItself || len(v.Edits) > 0 || value(r.policy.metrics.offsetsByState[stateSkipped]) != 1 {
				t.Errorf("got %+v, want a skipped record that is named as its own dead letter", v)
			}
			continue
		}

		if !hasProduced(v, 1) {
			t.Fatalf("verdict: got %+v, want 1 produced dead letter", v)
		}
		if l := r.letters("dlq.dlq.orders", 1)[0]; header(l, letter.HeaderHops) != "2" || len(l.Headers) > 20 {
			t.Errorf("headers: got %v, want 2 hops and at most 20 headers", l.Headers)
		}
	}
}

func TestLoopIsRefused(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.start(map[string]any{"topic": "dlq.orders"})
	r.keep(1)
	q := r.request(5, reject(0, 0))
	q.Partitions[0].Topic = "dlq.orders"
	if v := r.decide(q); len(v.Edits) != 1 || v.Edits[0].Action != policy.Withhold ||
		!strings.Contains(v.Edits[0].Reason, errTargetIsSource.Error()) ||
		len(r.spool()) > 0 {
		t.Errorf("verdict: got %+v, want one Withhold because the target is the source topic, and an empty spool", v)
	}
}

// TestRangesOfAnyLength: very long ranges are not expanded.
func TestRangesOfAnyLength(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.start(map[string]any{"max_letters": 10})
	r.keep(9)

	for _, c := range []struct {
		name    string
		asked   []policy.Range
		seen    []policy.Acquisition
		letters int
		edits   []int64 // first and last offset of what is withheld, or released because its delivery is not known
	}{
		{"all there is", []policy.Range{reject(0, math.MaxInt64-1)}, nil, 0, []int64{0, math.MaxInt64 - 1}},
		{"from -1", []policy.Range{reject(-1, math.MaxInt64)}, nil, 0, []int64{-1, math.MaxInt64}},
		{"rejected, and seen", []policy.Range{reject(-1, math.MaxInt64)}, []policy.Acquisition{
			{First: -1, Last: math.MaxInt64, DeliveryCount: 1},
		}, 0,
			[]int64{-1, math.MaxInt64}},
		{"released at the limit", []policy.Range{release(0, math.MaxInt64)}, []policy.Acquisition{
			{First: 0, Last: math.MaxInt64, DeliveryCount: 5},
		}, 0,
			[]int64{0, math.MaxInt64}},
		{"at the end", []policy.Range{reject(math.MaxInt64-1, math.MaxInt64)}, []policy.Acquisition{
			{First: math.MaxInt64, Last: math.MaxInt64,
				DeliveryCount: 1},
		}, 1, []int64{math.MaxInt64 - 1, math.MaxInt64 - 1}},
		{"seen in part", []policy.Range{reject(0, 8)}, []policy.Acquisition{
			{First: 2, Last: 3, DeliveryCount: 1},
			{First: 7, Last: 20,
				DeliveryCount: 5},
		}, 4, []int64{0, 1, 4, 6}},
		{"released in part", []policy.Range{release(0, math.MaxInt64)}, []policy.Acquisition{
			{First: 2, Last: 3, DeliveryCount: 4},
			{First: 7, Last: 8,
				DeliveryCount: 5},
		}, 2, nil},
	} {
		q := r.request(0, c.asked...)
		q.Partitions[0].Acquired = c.seen
		v := r.decide(q)
		if produced := fmt.Sprintf("%d produced",
			c.letters); (c.letters > 0) != strings.Contains(results(v), produced) {
			t.Errorf("%s: got verdict %+v, want %d produced dead letters", c.name, v, c.letters)
		}

		var edits []int64
		for _, e := range v.Edits {
			if edits = append(edits, e.First,
				e.Last); (e.Action == policy.Withhold) != (c.letters == 0 && c.seen != nil) {
				t.Errorf("%s: got edit %+v, want Withhold exactly if known deliveries get no dead letters", c.name, e)
			}
		}

		if !slices.Equal(edits, c.edits) {
			t.Errorf("%s: got verdict %+v, want edits with the bounds %v", c.name, v, c.edits)
		}
	}
}

func TestTransaction(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.start(nil)
	q := r.request(1, reject(0, 0))
	q.Carrier = policy.TxnShareAcknowledge
	if v := r.decide(q); results(v) != "" || v.Reason == "" || value(r.policy.metrics.transactional) != 1 {
		t.Errorf("verdict: got %+v, want only a reason, and one request counted as transactional", v)
	}
}

func TestLockLeft(t *testing.T) {
	t.Parallel()
	now := time.Now()
	parts := []partitionItems{
		{items: []*deadLetterItem{{}, {lockExpiresAt: now.Add(40 * time.Second)}}},
		{items: []*deadLetterItem{{lockExpiresAt: now.Add(9 * time.Second)}}},
	}
	if d := minRemainingItemLock(parts, now, 30*time.Second); d != 9*time.Second {
		t.Errorf("remaining lock: got %v, want 9s", d)
	}
	if d := minRemainingItemLock(parts[:1], now, 30*time.Second); d != 40*time.Second {
		t.Errorf("remaining lock if one is known: got %v, want 40s", d)
	}
	if d := minRemainingItemLock(nil, now, 30*time.Second); d != 30*time.Second {
		t.Errorf("remaining lock if none is known: got %v, want 30s", d)
	}

	if d := minRemainingItemLock(parts, now.Add(time.Minute), 0); d != 0 {
		t.Errorf("remaining lock after expiry: got %v, want 0", d)
	}

	accepted := policy.Partition{Acquired: []policy.Acquisition{{}, {LockUntil: now.Add(time.Second)}}}
	job := writeJob{partitions: parts, request: &policy.Request{Partitions: []policy.Partition{{}, accepted}}}
	if d := job.minRemainingLock(now); d != time.Second {
		t.Errorf("remaining lock with an Accept in a later partition: got %v, want 1s", d)
	}
}

func TestLoopGuardWithoutAPrefix(t *testing.T) {
	t.Parallel()
	c := Config{Topic: "{topic}-dlt", Rules: []Rule{{Target: "parked"}, {Target: "failed.{group}"}}}
	deadLetter := (&letter.Letter{Topic: "pay"}).Headers(letter.Spring)
	for topic, want := range map[string]bool{
		"pay-dlt":        true,
		"failed.billing": true,
		"pay":            false,
		"pay-dlt.copy":   false,
	} {
		if got := c.isAlreadyDeadLettered(&letter.Letter{
			Topic:  topic,
			Source: &policy.Record{Headers: deadLetter},
		}); got != want {
			t.Errorf("a dead letter in %s: got guarded %v, want %v", topic, got, want)
		}
		if c.isAlreadyDeadLettered(&letter.Letter{Topic: topic, Source: &policy.Record{}}) {
			t.Errorf("an ordinary record in %s: got no dead letter, want one", topic)
		}
	}
}
