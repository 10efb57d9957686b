package dlq

import (
	"errors"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus/testutil"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/dlq/internal/groups"
	"github.com/ackproxy/ackproxy/policy/dlq/internal/notices"
)

// Settings of Kafka.
const (
	settingGroupLimit  = "share.delivery.count.limit"
	settingGroupLock   = "share.record.lock.duration.ms"
	settingBrokerLimit = "group.share.delivery.count.limit"
	settingBrokerLock  = "group.share.record.lock.duration.ms"
	settingMinLimit    = "group.share.min.delivery.count.limit"
	settingMaxLock     = "group.share.max.record.lock.duration.ms"
	settingQueueCopy   = "errors.deadletterqueue.copy.record.enable"
	settingQueueTopic  = "errors.deadletterqueue.topic.name"
	settingQueueAuto   = "errors.deadletterqueue.auto.create.topics.enable"
	settingQueuePrefix = "errors.deadletterqueue.topic.name.prefix"
	settingQueueAllow  = "errors.deadletterqueue.group.enable"
)

// groupSettings has the settings of a cluster: by type of resource, then by name, then by key.
type groupSettings map[kmsg.ConfigResourceType]map[string]map[string]string

func fixed(s groupSettings) func() groupSettings { return func() groupSettings { return s } }

// describe answers DescribeConfigs with these settings. A resource that is missing has no settings, and a topic that is
// missing does not exist.
func (r *rig) describe(now func() groupSettings) {
	r.cluster.ControlKey(int16(kmsg.DescribeConfigs), func(q kmsg.Request) (kmsg.Response, error, bool) {
		r.cluster.KeepControl()
		answer, s := q.ResponseKind().(*kmsg.DescribeConfigsResponse), now()
		for _, one := range q.(*kmsg.DescribeConfigsRequest).Resources {
			got := kmsg.NewDescribeConfigsResponseResource()
			got.ResourceType, got.ResourceName = one.ResourceType, one.ResourceName
			name := one.ResourceName
			if one.ResourceType == kmsg.ConfigResourceTypeBroker {
				name = ""
			}

			values, there := s[one.ResourceType][name]
			if !there && one.ResourceType == kmsg.ConfigResourceTypeTopic {
				got.ErrorCode = kerr.UnknownTopicOrPartition.Code
			}

			for k, v := range values {
				c := kmsg.NewDescribeConfigsResponseResourceConfig()
				c.Name, c.Value = k, &v
				got.Configs = append(got.Configs, c)
			}
			answer.Resources = append(answer.Resources, got)
		}

		return answer, nil, true
	})
}

// finalize sets the level of share.version.
func (r *rig) finalize(level int16) {
	r.cluster.ControlKey(int16(kmsg.ApiVersions), func(q kmsg.Request) (kmsg.Response, error, bool) {
		r.cluster.KeepControl()
		// not from the policy, but from the Kafka client itself
		if q.(*kmsg.ApiVersionsRequest).ClientSoftwareVersion != "dlq" {
			return nil, nil, false
		}
		answer := q.ResponseKind().(*kmsg.ApiVersionsResponse)
		f := kmsg.NewApiVersionsResponseFinalizedFeature()
		f.Name, f.MinVersionLevel, f.MaxVersionLevel = "share.version", level, level
		answer.FinalizedFeatures = append(answer.FinalizedFeatures, f)
		return answer, nil, true
	})
}

func TestStandDown(t *testing.T) {
	t.Parallel()
	group := func(topic string) map[string]string {
		return map[string]string{settingQueueTopic: topic, settingQueueCopy: "true"}
	}
	allowed := map[string]map[string]string{
		"dlq.g":  {settingQueueAllow: "true"},
		"plain":  {settingQueueAllow: "true"},
		"orders": {settingQueueAllow: "true"},
	}

	for _, c := range []struct {
		name   string
		level  int16
		group  map[string]string
		broker map[string]string
		topics map[string]map[string]string
		config string
		down   bool
		notice string
		why    string // why the policy writes dead letters instead of the broker
	}{
		{"on and effective", 2, group("dlq.g"), nil, allowed, "when_effective", true, "is set and works", ""},
		{"never", 2, group("dlq.g"), nil, allowed, "never", false, "is set and works", ""},
		{"no copy", 2, map[string]string{settingQueueTopic: "dlq.g"}, nil, allowed, "when_effective", false,
			settingQueueCopy, "no_copy"},
		{"off", 2, group(""), nil, allowed, "when_effective", false, "", ""},
		{"no topic", 2, group("dlq.g"), nil, nil, "when_effective", false, "there is no such topic", "no_topic"},
		{"no topic, made by the broker", 2, group("dlq.g"), map[string]string{settingQueueAuto: "true"}, nil,
			"when_effective", true, "works", ""},
		{"no prefix", 2, group("plain"), nil, allowed, "when_effective", false, `does not begin with "dlq."`, "prefix"},
		{"another prefix", 2, group("plain"), map[string]string{settingQueuePrefix: "pl"}, allowed, "when_effective",
			true, "works", ""},
		{"no flag", 2, group("dlq.g"), nil, map[string]map[string]string{"dlq.g": {}}, "when_effective", false,
			settingQueueAllow, "not_allowed"},
		{"the level", 1, group("dlq.g"), nil, allowed, "when_effective", false, "share.version is finalized at 1",
			"share_version"},
		{"the source itself", 2, group("orders"), map[string]string{settingQueuePrefix: ""}, allowed, "when_effective",
			false, "", "source_topic"},
	} {
		t.Run(c.name, func(t *testing.T) {
			r := newRig(t)
			r.describe(fixed(groupSettings{
				kmsg.ConfigResourceTypeGroupConfig: {"g1": c.group},
				kmsg.ConfigResourceTypeBroker:      {"": c.broker},
				kmsg.ConfigResourceTypeTopic:       c.topics,
			}))

			r.finalize(c.level)
			r.start(map[string]any{"source": r.address(), "stand_down": c.config})
			r.keep(1)

			v := r.decide(inTwoPartitions(r.request(1, reject(0, 0))))
			if down := results(v) == "" && v.Reason != ""; down != c.down || !down && !hasProduced(v, 2) {
				t.Errorf("verdict: got %+v, want stood down = %v, or else 2 produced dead letters", v, c.down)
			}
			if !r.notices.has(c.notice) {
				t.Errorf("notices: got %q, want one with %q", r.notices.all, c.notice)
			}

			for _, why := range []string{"share_version", "prefix", "no_topic", "not_allowed", "no_copy",
				"source_topic", "not_seen"} {
				want := 0.0
				if why == c.why {
					want = 2
				}
				if n := testutil.ToFloat64(r.policy.metrics.tookOver.WithLabelValues(why)); n != want {
					t.Errorf("took over %v times because of %s, want %v", n, why, want)
				}
			}
		})
	}
}

func TestGroupSettings(t *testing.T) {
	t.Parallel()
	group, broker := map[string]string{settingGroupLimit: "3", settingGroupLock: "20000"}, map[string]string{
		settingBrokerLimit: "7",
		settingBrokerLock:  "40000",
	}

	for name, c := range map[string]struct {
		groupSettings groupSettings
		limit         int
		lock          time.Duration
	}{
		"group": {
			groupSettings{
				kmsg.ConfigResourceTypeGroupConfig: {"g1": group},
				kmsg.ConfigResourceTypeBroker:      {"": broker},
			},
			3,
			20 * time.Second,
		},
		"broker": {groupSettings{kmsg.ConfigResourceTypeBroker: {"": broker}}, 7, 40 * time.Second},
		"bounds": {groupSettings{kmsg.ConfigResourceTypeGroupConfig: {"g1": group},
			kmsg.ConfigResourceTypeBroker: {"": {settingMinLimit: "5", settingMaxLock: "15000"}}}, 5, 15 * time.Second},
		"configuration": {nil, 4, 10 * time.Second},
	} {
		r := newRig(t)
		r.describe(fixed(c.groupSettings))
		r.start(map[string]any{"source": r.address(), "group": map[string]any{"delivery_limit": 4, "lock": "10s"}})
		if g := r.policy.groups.Get(t.Context(), "g1"); g.Limit != c.limit || g.Lock != c.lock {
			t.Errorf("%s: got limit %d and lock %v, want %d and %v", name, g.Limit, g.Lock, c.limit, c.lock)
		}
	}
}

// TestGroupSettingsUnreadable: if the settings cannot be read, those from the configuration apply.
func TestGroupSettingsUnreadable(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.cluster.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.DescribeConfigs}, Err: kerr.GroupAuthorizationFailed, Count: -1})
	r.start(map[string]any{"source": r.address()})
	r.keep(1)
	if v := r.decide(r.request(1, reject(0, 0))); !hasProduced(v, 1) {
		t.Errorf("verdict: got %+v, want 1 produced dead letter", v)
	}
	if g := r.policy.groups.Current("g1"); g.Limit != 5 {
		t.Errorf("delivery limit: got %d, want 5", g.Limit)
	}
}

// TestBrokerQueueTurnedOff: the policy writes dead letters again after the broker's queue was turned off, or when its
// state is not known. This starts with the first Reject after a quiet time.
func TestBrokerQueueTurnedOff(t *testing.T) {
	t.Parallel()
	for _, quiet := range []time.Duration{2*groups.RetryInterval + time.Millisecond, time.Hour} {
		for _, how := range []string{"off", "unreadable", "silent"} {
			r := newRig(t)
			var now atomic.Value
			now.Store("on")
			r.cluster.ControlKey(int16(kmsg.DescribeConfigs), func(kmsg.Request) (kmsg.Response, error, bool) {
				r.cluster.KeepControl()
				if now.Load() == "unreadable" {
					return nil, errors.New("cut off"), true
				}
				return nil, nil, now.Load() == "silent"
			})

			on := groupSettings{
				kmsg.ConfigResourceTypeGroupConfig: {"g1": {settingQueueTopic: "dlq.g", settingQueueCopy: "true"}},
				kmsg.ConfigResourceTypeTopic:       {"dlq.g": {settingQueueAllow: "true"}},
			}

			r.describe(func() groupSettings {
				if now.Load() == "off" {
					return nil
				}
				return on
			})

			r.finalize(2)
			r.start(map[string]any{"source": r.address(), "stand_down": "when_effective"})
			r.keep(1)

			if v := r.decide(r.request(1, reject(0, 0))); results(v) != "" || v.Reason == "" {
				t.Fatalf("verdict with the broker's queue on: got %+v, want only a reason", v)
			}

			now.Store(how)
			if how != "off" { // the wait for the settings must time out
				r.policy.groups.MaxWait = 100 * time.Millisecond
			}
			r.ahead.Store(int64(quiet))
			for range 2 {
				if v := r.decide(r.request(1, reject(0, 0))); !hasProduced(v, 1) {
					t.Errorf("%s, after %v: got verdict %+v, want 1 produced dead letter", how, quiet, v)
				}
			}
		}
	}
}

// TestLimitIsLowered: the delivery limit is lowered during a quiet time. The old limit must not apply to the first
// Reject or Release after it.
func TestLimitIsLowered(t *testing.T) {
	t.Parallel()
	for _, silent := range []bool{false, true} {
		r := newImpatientRig(t)
		var limit atomic.Value
		limit.Store("10")
		r.cluster.ControlKey(int16(kmsg.DescribeConfigs), func(kmsg.Request) (kmsg.Response, error, bool) {
			r.cluster.KeepControl()
			return nil, nil, silent && limit.Load() == "3"
		})

		r.describe(func() groupSettings {
			return groupSettings{kmsg.ConfigResourceTypeGroupConfig: {"g1": {settingGroupLimit: limit.Load().(string)}}}
		})
		r.start(map[string]any{
			"source":     r.address(),
			"on_failure": []string{"release", "withhold"},
			"group":      map[string]any{"delivery_limit": 4},
		})

		r.keep(1)
		r.decide(r.request(1, reject(0, 0)))
		limit.Store("3")
		r.ahead.Store(int64(time.Hour))

		if v := r.decide(r.request(4, release(0, 0))); !hasProduced(v, 1) {
			t.Errorf("Release, silent=%v: got verdict %+v, want 1 produced dead letter", silent, v)
		}

		r.down(kerr.NotEnoughReplicas)
		if v := r.decide(r.request(3, reject(0, 0))); len(v.Edits) != 1 || v.Edits[0].Action != policy.Withhold {
			t.Errorf("third delivery, silent=%v: got verdict %+v, want one Withhold", silent, v)
		}
		if v := r.decide(r.request(1, reject(0, 0))); len(v.Edits) != 1 || v.Edits[0].Type != policy.Release {
			t.Errorf("first delivery, silent=%v: got verdict %+v, want one Release", silent, v)
		}
	}
}

// TestBusyGroupDoesNotWait: while settings are read again, decisions use the old ones. If the source does not answer,
// only one decision waits for it.
func TestBusyGroupDoesNotWait(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	var silent atomic.Bool
	r.cluster.ControlKey(int16(kmsg.DescribeConfigs), func(kmsg.Request) (kmsg.Response, error, bool) {
		r.cluster.KeepControl()
		return nil, nil, silent.Load()
	})

	r.describe(fixed(groupSettings{kmsg.ConfigResourceTypeGroupConfig: {"g1": {settingGroupLimit: "3"}}}))
	r.start(map[string]any{"source": r.address(), "budget": "4s"})
	get := func() (took time.Duration) {
		began := time.Now()
		r.policy.groups.Get(t.Context(), "g1")
		return time.Since(began)
	}

	get()
	silent.Store(true)
	r.ahead.Store(int64(groups.MaxAge + groups.RetryInterval/2))

	if took := get(); took >= r.policy.groups.MaxWait {
		t.Errorf("Get during a read that has just begun took %v, want less than MaxWait", took)
	}

	r.ahead.Store(int64(groups.MaxAge + 2*groups.RetryInterval))
	if took := get(); took < r.policy.groups.MaxWait {
		t.Errorf("Get with outdated settings took %v, want at least MaxWait", took)
	}
	if took := get(); took >= r.policy.groups.MaxWait {
		t.Errorf("Get after a timeout took %v, want less than MaxWait", took)
	}
	if g := r.policy.groups.Current("g1"); g.IsLimitCertain() || g.WillRedeliver(2) || g.Limit != 3 {
		t.Errorf("settings: got %+v, want an uncertain limit of 3", g)
	}
}

// TestWaitsAgain: after a read that was late, the settings become too old again in the next quiet time, and a decision
// waits again.
func TestWaitsAgain(t *testing.T) {
	t.Parallel()
	r := newImpatientRig(t)
	on := groupSettings{
		kmsg.ConfigResourceTypeGroupConfig: {"g1": {settingQueueTopic: "dlq.g", settingQueueCopy: "true"}},
		kmsg.ConfigResourceTypeTopic:       {"dlq.g": {settingQueueAllow: "true"}},
	}

	var now atomic.Value
	now.Store(on)
	late := make(chan struct{})
	r.describe(func() groupSettings {
		<-late
		return now.Load().(groupSettings)
	})

	r.finalize(2)
	r.start(map[string]any{"source": r.address()})
	r.policy.groups.Get(t.Context(), "g1")
	close(late)
	testkit.Eventually(t, "they are read", func() bool {
		g := r.policy.groups.Current("g1")
		return g.BrokerQueue.WorksForTopic("orders")
	})

	now.Store(groupSettings{})
	r.ahead.Store(int64(3 * groups.RetryInterval))
	if g := r.policy.groups.Get(t.Context(), "g1"); g.BrokerQueue.WorksForTopic("orders") {
		t.Errorf("settings: got %+v, want no working broker queue", g)
	}
}

// TestReleaseAtTheLimit: the group's own delivery limit applies.
func TestReleaseAtTheLimit(t *testing.T) {
	t.Parallel()
	for limit, text := range map[int]string{2: "2 produced", 3: ""} {
		for _, on := range [][]string{{"reject", "release_at_limit"}, {"reject"}} {
			r := newRig(t)
			r.describe(fixed(groupSettings{
				kmsg.ConfigResourceTypeGroupConfig: {"g1": {settingGroupLimit: strconv.Itoa(limit)}},
			}))
			r.start(map[string]any{"source": r.address(), "on": on})
			r.keep(3)

			want := text
			if len(on) == 1 {
				want = ""
			}
			if v := r.decide(r.request(2, release(0, 1), accept(2, 2))); results(v) != want {
				t.Errorf("limit %d, on %v: got verdict %+v, want %q", limit, on, v, want)
			}
			if want == "" {
				continue
			}

			for _, l := range r.letters("dlq.orders", 2) {
				if header(l, "ackproxy.dlq.reason") != "release_at_limit" || header(l,
					"__dlq.errors.message") != "Offset delivery count exceeded the threshold." {
					t.Errorf("headers: got %v, want the reason release_at_limit and the broker's message for it",
						l.Headers)
				}
			}
		}
	}
}

func TestBreaker(t *testing.T) {
	t.Parallel()
	for _, open := range []string{"release", "pass"} {
		r := newRig(t)
		now := time.Now()
		r.start(map[string]any{"breaker": map[string]any{"rate": 2, "window": "1s", "probe": "5s", "open": open}})
		r.policy.deps.Now = func() time.Time { return now }
		r.keep(10)
		step := func(after time.Duration, count int16, want string, edits int) {
			t.Helper()
			now = now.Add(after)
			q := r.request(count, reject(0, 1))
			v := r.decide(q)
			if results(v) != want || len(v.Edits) != edits {
				t.Errorf("%s: got verdict %+v, want %q with %d edits", open, v, want, edits)
			}
			if edits > 0 && (v.Edits[0].Cause != policy.CauseBreakerOpen || v.Cause == policy.CauseBreakerOpen) {
				t.Errorf("%s: verdict %+v, want the breaker as the cause of the edit alone", open, v)
			}
			r.rejected(q, 0)
		}

		held, edits := "2 released", 1
		if open == "pass" {
			held, edits = "passed", 0
		}

		step(0, 1, "2 produced", 0)
		step(0, 1, "2 produced", 0)
		step(0, 1, held, edits)

		if r.policy.breakers.countOpen(now) != 1 || !r.notices.has("the breaker opened") {
			t.Errorf("%s: got %d open breakers and notices %q, want 1 and a notice that it opened",
				open, r.policy.breakers.countOpen(now), r.notices.all)
		}
		if open == "release" {
			step(0, 5, "2 produced", 0) // at the limit, a Release would lose them
		}

		step(2*time.Second, 1, held, edits) // too early for a probe
		step(4*time.Second, 1, "2 produced", 0)
		if r.policy.breakers.countOpen(now) != 0 || !r.notices.has("the breaker closed") {
			t.Errorf("%s: the probe did not close the breaker with a notice", open)
		}
	}
}

func TestBreakerClosesWithoutFurtherRejects(t *testing.T) {
	t.Parallel()
	b := newBreakers(&Breaker{Rate: 2, Window: time.Second, Probe: 5 * time.Second}, notices.Log{})
	began := time.Now()
	b.recordRejects("billing", began, 10)

	for _, c := range []struct {
		after time.Duration
		want  int
	}{{time.Second, 1}, {4 * time.Second, 1}, {5 * time.Second, 0}} {
		if got := b.countOpen(began.Add(c.after)); got != c.want {
			t.Errorf("after %v, %d breakers are open, want %d", c.after, got, c.want)
		}
	}
}

func TestMetricsDoNotKeepABreakerOpen(t *testing.T) {
	t.Parallel()
	b := newBreakers(&Breaker{Rate: 1, Window: 10 * time.Second, Probe: 30 * time.Second}, notices.Log{})
	began := time.Now()
	b.recordRejects("billing", began, 100)
	b.recordRejects("billing", began.Add(20*time.Second), 100)
	if open := b.countOpen(began.Add(32 * time.Second)); open != 1 {
		t.Errorf("%d breakers are open just after a window above the rate, want 1", open)
	}
	if b.recordRejects("billing", began.Add(45*time.Second), 0) {
		t.Error("the breaker is open after a quiet window, want it closed as if nobody had read the metrics")
	}
}

// rejected reports the broker's response to a request that rejected offsets 0 and 1.
func (r *rig) rejected(q *policy.Request, code int16) {
	o := &policy.Outcome{
		Request: *q,
		Reply:   policy.Reply{Partitions: []policy.PartitionResult{{TopicID: r.topic, Partition: 1, ErrorCode: code}}},
		Decision: &policy.Decision{Partitions: []policy.Decided{{TopicID: r.topic, Index: 1,
			Pieces: []policy.Piece{{First: 0, Last: 1, Asked: policy.Reject, Forwarded: policy.Reject}}}}},
	}
	r.policy.Observe(o)
}

// TestRefusedRejectsDoNotOpenBreaker: Rejects that the broker refused or never saw do not count for the group.
func TestRefusedRejectsDoNotOpenBreaker(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.start(map[string]any{"breaker": map[string]any{"rate": 2, "window": "1m", "open": "pass"}})
	r.keep(2)

	for range 100 {
		q := r.request(0, reject(0, 1000))
		r.decide(q)
		r.rejected(q, kerr.GroupAuthorizationFailed.Code)
	}

	if v := r.decide(r.request(1, reject(0, 1))); !hasProduced(v, 2) || r.policy.breakers.countOpen(time.Now()) != 0 {
		t.Errorf("got verdict %+v and %d open breakers, want 2 produced dead letters and none open",
			v, r.policy.breakers.countOpen(time.Now()))
	}
}

func TestBreakerStaysOpen(t *testing.T) {
	t.Parallel()
	c := &Breaker{Rate: 10, Window: time.Second, Probe: 5 * time.Second}
	now := time.Now()
	b := &breaker{windowStart: now}
	for i := range 200 { // 20 a second, for ten seconds
		if b.addRejects(c, now, 1); b.open != (i >= 10) {
			t.Fatalf("after %d rejects: got open=%v, want open from the 11th on", i+1, b.open)
		}
		now = now.Add(50 * time.Millisecond)
	}

	for range 100 { // 5 a second
		b.addRejects(c, now, 1)
		now = now.Add(200 * time.Millisecond)
	}

	if b.open {
		t.Error("the breaker is still open, want it closed")
	}
}

// TestBreakerAfterQuiet: a breaker closes at the first request after a quiet window, if a probe is due.
func TestBreakerAfterQuiet(t *testing.T) {
	t.Parallel()
	c := &Breaker{Rate: 10, Window: time.Second, Probe: 5 * time.Second}
	for quiet, open := range map[time.Duration]bool{
		1500 * time.Millisecond: true,
		4 * time.Second:         true,
		time.Hour:               false,
	} {
		now := time.Now()
		b := &breaker{windowStart: now}
		b.addRejects(c, now, 11)
		if !b.open {
			t.Fatal("the breaker is closed after 11 rejects, want it open")
		}
		if b.addRejects(c, now.Add(quiet), 1); b.open != open {
			t.Errorf("after %v without rejects: got open=%v, want %v", quiet, b.open, open)
		}
	}
}
