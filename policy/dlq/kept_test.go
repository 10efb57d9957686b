package dlq

import (
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/internal/kafka/topicname"
	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/dlq/internal/history"
	"github.com/ackproxy/ackproxy/policy/dlq/letter"
)

// However a dead letter loses its payload, it is counted once, as unavailable, and the log says so.
func TestCountedAfterTheLastFallback(t *testing.T) {
	t.Parallel()
	for _, way := range []string{"topic", "max_record", "spool", "infer"} {
		t.Run(way, func(t *testing.T) {
			r := newRig(t)
			r.start(map[string]any{
				"infer":      true,
				"max_record": map[bool]string{true: "64KiB", false: "1MiB"}[way == "max_record"],
			})

			if _, err := r.admin().AlterTopicConfigs(t.Context(),
				[]kadm.AlterConfig{{Name: keyMaxMessage, Value: new("20000")}}, "dlq.orders"); err != nil {
				t.Fatal(err)
			}

			r.kept[0] = policy.Record{Value: incompressible(100_000)}
			switch way {
			case "infer":
				r.policy.Lapsed(r.lapse(0, 5))
			case "spool":
				up := r.down(kerr.TopicAuthorizationFailed)
				r.decide(r.request(1, reject(0, 0)))
				up()
			default:
				if v := r.decide(r.request(1, reject(0, 0))); results(v) != "1 produced, 1 without payload" {
					t.Errorf("want one dead letter without payload, got %+v", v)
				}
			}

			testkit.Eventually(t, "a notice", func() bool {
				return r.notices.has("without payload, for example for orders/1/0")
			})

			if counts := r.policy.metrics.payloads; value(counts[letter.Unavailable]) != 1 ||
				value(counts[letter.Full]) != 0 {
				t.Errorf("payload counters: got %v unavailable and %v full, want 1 and 0",
					value(counts[letter.Unavailable]), value(counts[letter.Full]))
			}
		})
	}
}

// A hosted cluster limits the size of messages. The topic gets as much as it allows.
func TestCreateWithinClusterPolicy(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	sizes := make(chan int, 1)
	r.cluster.ControlKey(int16(kmsg.CreateTopics), func(q kmsg.Request) (kmsg.Response, error, bool) {
		r.cluster.KeepControl()
		if q.(*kmsg.CreateTopicsRequest).ValidateOnly { // it only asks for the brokers' default of replicas
			return nil, nil, false
		}

		topic, size := q.(*kmsg.CreateTopicsRequest).Topics[0], 0
		for _, c := range topic.Configs {
			if c.Name == keyMaxMessage {
				size, _ = strconv.Atoi(*c.Value)
			}
		}

		if size <= 8<<20 {
			r.cluster.DropControl()
			sizes <- size
			return nil, nil, false
		}

		answer := q.ResponseKind().(*kmsg.CreateTopicsResponse)
		answer.Topics = []kmsg.CreateTopicsResponseTopic{{Topic: topic.Topic, ErrorCode: kerr.PolicyViolation.Code}}
		return answer, nil, true
	})

	r.start(map[string]any{"topic": "dlq.new", "create": map[string]any{}})
	r.keep(1)
	r.decide(r.request(1, reject(0, 0)))
	r.distinct("dlq.new", 1)

	if size := <-sizes; size != 8<<20 {
		t.Errorf("%s: got %d, want 8 MiB", keyMaxMessage, size)
	}
}

func TestLongestTopicNameFitsTheSpool(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	up := r.down(kerr.TopicAuthorizationFailed)
	r.start(map[string]any{
		"create":   map[string]any{},
		"clusters": map[string]any{"archive": r.address()},
		"rules":    []any{map[string]any{"cluster": "archive"}},
	})

	r.keep(1)
	q := r.request(1, reject(0, 0))
	q.Partitions[0].Topic = strings.Repeat("x", topicname.MaxLen)

	if v := r.decide(q); !hasSpooled(v, 1) {
		t.Fatalf("verdict: got %+v, want 1 spooled dead letter", v)
	}

	up()
	testkit.Eventually(t, "it is delivered", func() bool { return value(r.policy.metrics.payloads[letter.Full]) == 1 })
}

func TestSpoolBelongsToItsCluster(t *testing.T) {
	t.Parallel()
	old, other := newRig(t, kfake.ClusterID("old")), newRig(t, kfake.ClusterID("other"))
	other.state = old.state
	old.keep(2)
	other.keep(2)
	up := old.deny()
	old.start(nil)
	old.decide(old.request(1, reject(0, 0)))
	testkit.Eventually(t, "the cluster's id is saved", func() bool {
		text, _ := os.ReadFile(filepath.Join(SpoolDir(old.state, "dlq"), "clusters.json"))
		return strings.Contains(string(text), `"old"`)
	})

	old.policy.Close()

	other.start(nil)
	testkit.Eventually(t, "a notice", func() bool { return other.notices.has("they are for the cluster old") })
	if v := other.decide(other.request(1, reject(1, 1))); !hasProduced(v, 1) {
		t.Errorf("verdict on the new cluster: got %+v, want 1 produced dead letter", v)
	}
	if l := other.letters("dlq.orders", 1)[0]; string(l.Value) != "b" {
		t.Errorf("value in the other cluster: got %q, want b", l.Value)
	}

	other.policy.Close()

	up()
	old.start(nil)
	if l := old.letters("dlq.orders", 1)[0]; string(l.Value) != "a" {
		t.Errorf("value in the first cluster: got %q, want a", l.Value)
	}
}

// Only a confirmed Accept by the holder of a later delivery cancels a dead letter, whichever is seen first.
func TestWhatCancelsADeadLetter(t *testing.T) {
	t.Parallel()
	for name, change := range map[string]func(*policy.Outcome, *policy.Acquisition){
		"cancels":                   func(*policy.Outcome, *policy.Acquisition) {},
		"refused":                   func(o *policy.Outcome, _ *policy.Acquisition) { o.Reply.Partitions[0].ErrorCode = 121 },
		"no answer":                 func(o *policy.Outcome, _ *policy.Acquisition) { o.Reply.State = policy.Lost },
		"only claimed":              func(o *policy.Outcome, _ *policy.Acquisition) { o.Request.Held = nil },
		"another group":             func(o *policy.Outcome, _ *policy.Acquisition) { o.Request.GroupID = []byte("g2") },
		"held in another partition": func(o *policy.Outcome, _ *policy.Acquisition) { o.Request.Held[0].Partition = 2 },
		"held in another topic":     func(o *policy.Outcome, _ *policy.Acquisition) { o.Request.Held[0].TopicID[0]++ },
		"in a later partition": func(o *policy.Outcome, _ *policy.Acquisition) {
			o.Decision.Partitions = slices.Insert(o.Decision.Partitions, 0, policy.Decided{})
		},
		"in a transaction": func(o *policy.Outcome, _ *policy.Acquisition) {
			o.Request.Carrier = policy.TxnShareAcknowledge
		},
		"withheld": func(o *policy.Outcome, _ *policy.Acquisition) {
			o.Decision.Partitions[0].Pieces[0].Withheld = true
			o.Decision.Partitions[0].Pieces[0].ErrorCode = codeStorageError
		},
		"already settled": func(o *policy.Outcome, _ *policy.Acquisition) {
			o.Decision.Partitions[0].Pieces[0].Withheld = true
		},
		"after the lock": func(_ *policy.Outcome, a *policy.Acquisition) { a.LockUntil = a.Acquired },
		"late and refused": func(o *policy.Outcome, a *policy.Acquisition) {
			a.LockUntil = a.Acquired
			a.DeliveryCount = 1
			o.Reply.Partitions[0].ErrorCode = 121
		},
		"late after a Reject": func(_ *policy.Outcome, a *policy.Acquisition) {
			a.LockUntil = a.Acquired
			a.Forwarded = policy.Reject
		},
		"earlier delivery": func(_ *policy.Outcome, a *policy.Acquisition) {
			a.Acquired = a.Acquired.Add(-time.Minute)
		},
	} {
		for _, acceptFirst := range []bool{false, true} {
			r := newRig(t)
			r.start(nil)
			r.keep(1)
			r.policy.cancellations.running = true // keeps them in the queue
			q, later := r.request(1, reject(0, 0)), r.now().Add(time.Second)
			o := r.answered(0, policy.Accept, 0, later)
			o.Request.Received = later
			o.Request.Held = []policy.Held{
				{
					TopicID:   r.topic,
					Partition: 1,
					Acquired: []policy.Acquisition{
						{DeliveryCount: 2, Acquired: later, LockUntil: later.Add(time.Second)},
					},
				},
			}

			change(o, &o.Request.Held[0].Acquired[0])
			if acceptFirst {
				r.policy.Observe(o)
			}
			if r.decide(q); !acceptFirst {
				r.policy.Observe(o)
			}

			var got history.Kind
			for _, c := range r.policy.cancellations.waiting {
				got = c.kind
			}

			want := map[string]history.Kind{
				"cancels":              history.Accepted,
				"in a later partition": history.Accepted,
				"refused":              history.AcceptedLate,
				"no answer":            history.AcceptedLate,
				"after the lock":       history.AcceptedLate,
				"late and refused":     history.AcceptedLate,
				"already settled":      history.AcceptedLate,
			}

			if got != want[name] {
				t.Errorf("%s, Accept first %v: got history entry %q, want %q", name, acceptFirst, got, want[name])
			}
			r.policy.cancellations.running = false
		}
	}
}

// A rule can reject a record at a Renew. If that does not reach the broker, the member goes on, and accepts it.
func TestAcceptOfTheSameDeliveryCancelsItsLetter(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.start(nil)
	r.keep(1)
	q := r.request(1, reject(0, 0))
	r.decide(q)

	r.policy.cancellations.running = true // keeps them in the queue
	defer func() { r.policy.cancellations.running = false }()
	o := r.answered(0, policy.Accept, 0, r.now())
	o.Request.Received = r.now()
	o.Request.Held = []policy.Held{{TopicID: r.topic, Partition: 1, Acquired: q.Partitions[0].Acquired}}
	r.policy.Observe(o)
	r.policy.Observe(o)
	if got := r.policy.cancellations.waiting; len(got) != 1 || got[0].kind != history.Accepted {
		t.Errorf("the history gets %+v, want one entry of the kind %q", got, history.Accepted)
	}
}

// A last delivery can end before the group's settings were read for the first time.
func TestLapsedBeforeTheLimitIsKnown(t *testing.T) {
	t.Parallel()
	for limit, counts := range map[string][2]int16{"2": {1, 2}, "8": {5, 8}} {
		r, lapsed := newRig(t), make(chan struct{})
		r.describe(func() groupSettings {
			<-lapsed
			return groupSettings{kmsg.ConfigResourceTypeGroupConfig: {"g1": {settingGroupLimit: limit}}}
		})

		r.start(map[string]any{"source": r.address(), "infer": true})
		r.keep(2)
		r.policy.Lapsed(r.lapse(0, counts[0]))
		r.policy.Lapsed(r.lapse(1, counts[1]))
		close(lapsed)

		if l := r.letters("dlq.orders", 1)[0]; string(l.Value) != "b" {
			t.Errorf("limit %s: got a dead letter with value %q, want b", limit, l.Value)
		}
	}
}

func TestLapsedMarkerWithoutSource(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.start(map[string]any{"infer": true})
	l := r.lapse(0, 5)
	l.Acquired[0].Last, l.Markers = 1, []int64{0}
	r.policy.Delivered(&l.Delivery)
	l.Markers = nil
	r.policy.Lapsed(l)
	if offset := header(r.letters("dlq.orders", 1)[0], "__dlq.errors.offset"); offset != "1" {
		t.Errorf("offset of the dead letter: got %s, want 1", offset)
	}
}
