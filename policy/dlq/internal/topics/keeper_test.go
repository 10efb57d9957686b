package topics

import (
	"context"
	"errors"
	"maps"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/policy/dlq/internal/notices"
	"github.com/ackproxy/ackproxy/policy/dlq/internal/produce"
	"github.com/ackproxy/ackproxy/policy/dlq/internal/tasks"
)

const (
	testTopic      = "dlq.orders"
	unknownSetting = "Unknown topic config name"
)

// rig is a Keeper with a fake cluster.
type rig struct {
	*Keeper
	t       *testing.T
	cluster *kfake.Cluster
	client  *kgo.Client

	clockOffset  atomic.Int64
	repairs      atomic.Int64
	isLastChance atomic.Bool

	mu             sync.Mutex
	log            []string
	createRequests int
	created        map[string]string // the settings of the topic that was created last
}

func newRig(t *testing.T, create *Creation) *rig {
	t.Helper()
	r := &rig{t: t, cluster: testkit.Broker(t, kfake.NumBrokers(1))}
	var err error
	if r.client, err = kgo.NewClient(kgo.SeedBrokers(r.cluster.ListenAddrs()...)); err != nil {
		t.Fatal(err)
	}

	group := tasks.New(t.Context())
	t.Cleanup(func() {
		group.End()
		r.client.Close()
		group.Wait()
	})

	now := func() time.Time { return time.Now().Add(time.Duration(r.clockOffset.Load())) }
	r.Keeper = NewKeeper(KeeperOptions{
		Config:       Config{Create: create},
		Bootstrap:    "kafka:9092",
		Client:       func() *kgo.Client { return r.client },
		IsLastChance: r.isLastChance.Load,
		OnRepair:     func() { r.repairs.Add(1) },
		Tasks:        group,
		Notices:      notices.NewLimiter(now),
		Now:          now,
		Log: notices.NewLog(nil, func(text string) {
			r.mu.Lock()
			defer r.mu.Unlock()
			r.log = append(r.log, text)
		}),
	})
	return r
}

// enforce gives the cluster a policy for new topics, which returns the message of a refusal, or "".
func (r *rig) enforce(policy func(configs map[string]string) string) {
	r.cluster.ControlKey(int16(kmsg.CreateTopics), func(q kmsg.Request) (kmsg.Response, error, bool) {
		r.cluster.KeepControl()
		r.mu.Lock()
		defer r.mu.Unlock()

		r.createRequests++
		req := q.(*kmsg.CreateTopicsRequest)
		configs := map[string]string{}
		for _, c := range req.Topics[0].Configs {
			configs[c.Name] = *c.Value
		}

		message := policy(configs)
		if message == "" {
			if !req.ValidateOnly {
				r.created = configs
			}
			return nil, nil, false
		}

		code := kerr.PolicyViolation
		if message == unknownSetting {
			code = kerr.InvalidConfig
		}
		resp := req.ResponseKind().(*kmsg.CreateTopicsResponse)
		resp.Topics = []kmsg.CreateTopicsResponseTopic{
			{Topic: req.Topics[0].Topic, ErrorCode: code.Code, ErrorMessage: &message},
		}
		return resp, nil, true
	})
}

func (r *rig) admit() error { return r.Admit(r.t.Context(), testTopic) }

// admitAfterLookup is admit with a lookup of its own.
func (r *rig) admitAfterLookup() error {
	r.Keeper.mu.Lock()
	r.topicLocked(testTopic).lookup = nil
	r.Keeper.mu.Unlock()
	return r.admit()
}

func (r *rig) takeCreateRequests() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	n := r.createRequests
	r.createRequests = 0
	return n
}

func (r *rig) logged() string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return strings.Join(r.log, "\n")
}

func (r *rig) createTopic(configs map[string]string) {
	r.t.Helper()
	if err := r.cluster.CreateTopic(testTopic, 1, configs); err != nil {
		r.t.Fatal(err)
	}
}

func (r *rig) setConfig(key, value string) {
	r.t.Helper()
	change := []kadm.AlterConfig{{Name: key, Value: &value}}
	if _, err := kadm.NewClient(r.client).AlterTopicConfigs(r.t.Context(), change, testTopic); err != nil {
		r.t.Fatal(err)
	}
}

// outside returns a policy that refuses a setting outside a range.
func outside(key string, lowest, highest int64) func(map[string]string) string {
	return func(configs map[string]string) string {
		if value, err := strconv.ParseInt(configs[key], 10, 64); err == nil && (value < lowest || value > highest) {
			return "out of range"
		}
		return ""
	}
}

func TestRefusedSettingCostsNoOther(t *testing.T) {
	t.Parallel()
	const brokerDLQ = "errors.deadletterqueue.group.enable"
	best := map[string]string{
		keyCleanup: "delete", keyRetention: "-1", "retention.bytes": "-1", keyMaxMessage: "104923136",
		"segment.bytes": "1073741824", "unclean.leader.election.enable": "false", keySegmentAge: "86400000",
		"message.timestamp.before.max.ms": "9223372036854775807", "max.decompressed.message.bytes": "104923136",
		brokerDLQ: "true",
	}

	for name, c := range map[string]struct {
		limit   time.Duration
		policy  func(map[string]string) string
		changes map[string]string // of best; "" means that the setting is left out
		warning string
	}{
		"no policy": {policy: func(map[string]string) string { return "" }},
		"older broker": {
			policy: func(configs map[string]string) string {
				if configs[brokerDLQ] != "" {
					return unknownSetting
				}
				return ""
			},
			changes: map[string]string{brokerDLQ: ""},
		},
		"the broker's DLQ is forbidden": {
			policy:  func(configs map[string]string) string { return configs[brokerDLQ] },
			changes: map[string]string{brokerDLQ: ""},
			warning: "without " + brokerDLQ + "=true, because",
		},
		"size is capped": {
			policy:  outside(keyMaxMessage, 0, 10<<20),
			changes: map[string]string{keyMaxMessage: "8388608"},
			warning: "without max.message.bytes=104923136, because",
		},
		"retention is capped at 7 days": {
			policy:  outside(keyRetention, 0, (7 * day).Milliseconds()),
			changes: map[string]string{keyRetention: ""},
			warning: "without retention.ms=-1, because the cluster responded with POLICY_VIOLATION, out of range",
		},
		"a retention is demanded": {
			policy: func(configs map[string]string) string {
				if configs[keyRetention] == "" || configs[keyRetention] == "-1" {
					return "set a limit"
				}
				return ""
			},
			changes: map[string]string{keyRetention: "1209600000"},
			warning: "set a limit",
		},
		"another setting is demanded": {
			policy: func(configs map[string]string) string {
				if configs["segment.bytes"] == "" {
					return "set segment.bytes"
				}
				return configs[brokerDLQ]
			},
			changes: map[string]string{brokerDLQ: ""},
			warning: "without " + brokerDLQ,
		},
		"segments have a minimum": {
			limit:   day,
			policy:  outside(keySegmentAge, (4 * time.Hour).Milliseconds(), day.Milliseconds()),
			changes: map[string]string{keyRetention: "86400000", keySegmentAge: "14400000"},
			warning: "without segment.ms=8640000, because",
		},
	} {
		r := newRig(t, &Creation{Partitions: 1, Replicas: 1, Retention: c.limit})
		r.enforce(c.policy)
		if err := r.admit(); err != nil {
			t.Errorf("%s: got %v, want a topic", name, err)
		}

		want := maps.Clone(best)
		maps.Copy(want, c.changes)
		maps.DeleteFunc(want, func(_, value string) bool { return value == "" })
		if !maps.Equal(r.created, want) {
			t.Errorf("%s: got the settings %v, want %v", name, r.created, want)
		}
		if log := r.logged(); !strings.Contains(log, c.warning) || (c.warning == "" && log != "") {
			t.Errorf("%s: got the log %q, want %q", name, log, c.warning)
		}
	}
}

func TestWrittenRetentionIsNeverReplaced(t *testing.T) {
	t.Parallel()
	r := newRig(t, &Creation{Partitions: 1, Retention: 30 * day})
	r.enforce(outside(keyRetention, 0, (7 * day).Milliseconds()))
	if err := r.admit(); !produce.IsDenied(err) || r.cluster.TopicInfo(testTopic) != nil {
		t.Errorf("got %v and a topic with %v, want a denial and no topic", err, r.created)
	}
}

func TestRefusedCreationIsRepeatedEachMinute(t *testing.T) {
	t.Parallel()
	r := newRig(t, &Creation{Partitions: 1, Replicas: 1})
	r.enforce(func(map[string]string) string { return "names begin with a team" })
	wantAttempt := func(when string, want bool) {
		t.Helper()
		err := r.admitAfterLookup()
		if !produce.IsDenied(err) || !strings.Contains(notices.Cause(err), "names begin with a team") {
			t.Fatalf("%s: got %v, want a denial with the policy's message", when, err)
		}
		if got := r.takeCreateRequests(); (got > 0) != want || got > 4 {
			t.Errorf("%s: got %d requests, want an attempt: %v, of 4 requests at most", when, got, want)
		}
	}

	wantAttempt("at first", true)
	wantAttempt("right afterwards", false)
	r.clockOffset.Add(int64(createRetryInterval))
	wantAttempt("after a minute", true)
	r.isLastChance.Store(true)
	wantAttempt("at a stop", true)
	wantAttempt("later in the stop", false)

	r.createTopic(nil)
	testkit.Eventually(t, "the topic is noticed without a dead letter", func() bool { return r.repairs.Load() > 0 })
	if err := r.admit(); err != nil {
		t.Errorf("after somebody has created the topic: got %v, want no error", err)
	}
}

func TestCompactedTopicTakesNoDeadLetters(t *testing.T) {
	t.Parallel()
	r := newRig(t, nil)
	if err := r.admit(); !errors.Is(err, kerr.UnknownTopicOrPartition) || produce.IsDenied(err) {
		t.Fatalf("a missing topic: got %v, want UNKNOWN_TOPIC_OR_PARTITION, which is no denial", err)
	}

	r.createTopic(map[string]string{keyCleanup: "delete,compact"})
	const command = "kafka-configs.sh --bootstrap-server kafka:9092 --alter --topic dlq.orders " +
		"--add-config cleanup.policy=delete,retention.ms=-1"
	if err := r.admitAfterLookup(); !produce.IsDenied(err) || !strings.Contains(notices.Cause(err), command) {
		t.Fatalf("the first dead letter: got %v, want a denial with the command %s", err, command)
	}

	r.isLastChance.Store(true)
	if err := r.admit(); err != nil {
		t.Errorf("at its last chance: got %v, want no error", err)
	}
	r.isLastChance.Store(false)

	r.repairs.Store(0)
	r.setConfig(keyCleanup, "delete")
	testkit.Eventually(t, "the repair is noticed without a dead letter", func() bool { return r.repairs.Load() > 0 })
	if err := r.admit(); err != nil {
		t.Errorf("after the repair: got %v, want no error", err)
	}

	r.setConfig(keyCleanup, "compact")
	r.clockOffset.Add(int64(settingsMaxAge))
	testkit.Eventually(t, "a later change is noticed", func() bool { return errors.Is(r.admit(), produce.ErrCompacted) })
}

func TestUnreadableSettingsRefuseNothing(t *testing.T) {
	t.Parallel()
	for name, breakSettings := range map[string]func(*kfake.Cluster){
		"denied": func(c *kfake.Cluster) {
			c.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.DescribeConfigs}, Err: kerr.TopicAuthorizationFailed, Count: -1})
		},
		"no response": func(c *kfake.Cluster) {
			c.ControlKey(int16(kmsg.DescribeConfigs), func(kmsg.Request) (kmsg.Response, error, bool) {
				c.KeepControl()
				return nil, nil, true
			})
		},
	} {
		r := newRig(t, nil)
		r.createTopic(map[string]string{keyCleanup: "compact"})
		breakSettings(r.cluster)
		if err := r.admit(); err != nil {
			t.Errorf("%s: got %v, want no error", name, err)
		}

		ended, cancel := context.WithCancel(t.Context())
		cancel()
		if err := r.Admit(ended, testTopic); err != nil {
			t.Errorf("%s: the next dead letter got %v, want it admitted without any wait", name, err)
		}
	}
}

func TestProblemOfAnIdleTopicEndsAfterItsRepair(t *testing.T) {
	t.Parallel()
	r := newRig(t, nil)
	r.createTopic(nil)
	r.Inspect(testTopic)
	testkit.Eventually(t, "the default retention is a problem", func() bool { return len(r.Problems()) == 1 })

	r.setConfig(keyRetention, "-1")
	r.clockOffset.Add(int64(idleSettingsMaxAge))
	testkit.Eventually(t, "the problem ends", func() bool { return len(r.Problems()) == 0 })
}

func TestRetentionProblems(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		limit   time.Duration
		configs map[string]string
		want    string // the settings in the command
	}{
		"the brokers' default": {want: "retention.ms=-1"},
		"chosen on the topic":  {configs: map[string]string{keyRetention: "604800000"}},
		"a later limit": {
			limit:   day,
			configs: map[string]string{keyRetention: "-1"},
			want:    "retention.ms=86400000,segment.ms=8640000",
		},
		"long segments":   {limit: 30 * day, configs: map[string]string{keyRetention: "2592000000"}, want: "segment.ms=86400000"},
		"as we create it": {limit: day, configs: map[string]string{keyRetention: "86400000", keySegmentAge: "8640000"}},
	} {
		r := newRig(t, &Creation{Retention: c.limit})
		r.createTopic(c.configs)
		if err := r.admit(); err != nil {
			t.Errorf("%s: got %v, want no error", name, err)
		}

		got := ""
		for _, problem := range r.Problems() {
			_, got, _ = strings.Cut(problem.Command(), "--add-config ")
		}
		if got != c.want {
			t.Errorf("%s: got a command that sets %q, want %q", name, got, c.want)
		}
	}
}
