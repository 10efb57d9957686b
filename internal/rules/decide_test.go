package rules

import (
	"bytes"
	"context"
	"fmt"
	"math"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/policy"
)

// logBuffer is a log that the watcher of the file can write while the test reads it.
type logBuffer struct {
	sync.Mutex
	text bytes.Buffer
}

func (l *logBuffer) Write(p []byte) (int, error) {
	l.Lock()
	defer l.Unlock()
	return l.text.Write(p)
}

func (l *logBuffer) count(text string) int {
	l.Lock()
	defer l.Unlock()
	return strings.Count(l.text.String(), text)
}

type rig struct {
	*testing.T
	rules *Policy
	chain *policy.Chain
	log   logBuffer
	topic string
}

func newRig(t *testing.T, config string, o Options, later ...policy.Member) *rig {
	t.Helper()
	r := &rig{T: t, topic: "orders"}
	if o.Limit == nil {
		o.Limit = limit(5, policy.LimitAssumed)
	}

	o.Metrics = prometheus.NewRegistry()
	o.Log = zerolog.New(&r.log)
	var err error
	if r.rules, err = New("rules", []byte(config), o); err != nil {
		t.Fatal(err)
	}

	if r.chain, err = policy.NewChain(append([]policy.Member{
		{Policy: r.rules, Filter: r.rules, Timeout: time.Hour},
	}, later...)...); err != nil {
		t.Fatal(err)
	}
	return r
}

func limit(count int, source policy.LimitSource) func(context.Context, string) policy.DeliveryLimit {
	return func(context.Context, string) policy.DeliveryLimit {
		return policy.DeliveryLimit{Count: count, Source: source}
	}
}

// letters has a letter for each type: gap, accept, release, reject, renew.
const letters = "galjn"

// holder has the key kN at offset N, and the header tenant=acme at even ones. It lacks the record 5.
type holder []policy.Acquisition

func (holder) Record(_ codec.UUID, _ int32, offset int64) (policy.Record, error) {
	if offset == 5 {
		return policy.Record{}, policy.ErrNotKept
	}
	tenant := []string{"acme", "other"}[offset%2]
	return policy.Record{
		Key:     fmt.Append(nil, "k", offset),
		Headers: []policy.RecordHeader{{Key: "tenant", Value: []byte(tenant)}},
	}, nil
}

func (h holder) Leases(each func(string, policy.PartitionID, policy.Acquisition) bool) {
	for _, a := range h {
		each("billing", policy.PartitionID{}, a)
	}
}

func (h holder) Everywhere() policy.Leases { return h }

func (holder) LeftSession(policy.PartitionID) time.Time { return time.Time{} }

// twoBrokers also holds records over another connection.
type twoBrokers struct {
	holder
	other holder
}

func (b twoBrokers) Everywhere() policy.Leases { return append(b.other, b.holder...) }

// request acknowledges the offsets from 0 on, with a letter for each. They were delivered just now, with a lock of 30
// s.
func request(types string, count int16) *policy.Request {
	batch := codec.AckBatch{LastOffset: int64(len(types) - 1)}
	for _, letter := range types {
		batch.Types = append(batch.Types, byte(strings.IndexRune(letters, letter)))
	}

	now := time.Now()
	held := holder{{Last: batch.LastOffset, DeliveryCount: count, Acquired: now, LockUntil: now.Add(30 * time.Second)}}
	return &policy.Request{
		GroupID:      []byte("billing"),
		ClientID:     []byte("pod-a"),
		APIVersion:   2,
		RenewAck:     strings.Contains(types, "n"),
		SessionEpoch: 1,
		Topics:       topics(batch),
		Held:         []policy.Held{{Acquired: held}},
		Records:      held,
		Leases:       held,
		Received:     now,
	}
}

func topics(batch codec.AckBatch) codec.Array[codec.AckTopic] {
	var partition codec.AckPartition
	partition.Batches.Append(batch)
	return behindOtherPartitions(partition)
}

// behindOtherPartitions puts another topic and another partition first, with a gap each. So a test fails if the code
// looks only at the beginning of a request.
func behindOtherPartitions(partition codec.AckPartition) (all codec.Array[codec.AckTopic]) {
	otherPartition := codec.AckPartition{PartitionIndex: 99}
	otherPartition.Batches.Append(codec.AckBatch{Types: []byte{byte(policy.Gap)}})
	otherTopic := codec.AckTopic{TopicID: codec.UUID{99}}
	otherTopic.Partitions.Append(otherPartition)
	all.Append(otherTopic)

	var topic codec.AckTopic
	topic.Partitions.Append(otherPartition)
	topic.Partitions.Append(partition)
	all.Append(topic)
	return all
}

func piecesOf(d *policy.Decision) []policy.Piece { return d.Partitions[len(d.Partitions)-1].Pieces }

// decide also checks that the shortcut for requests that match no rule hides nothing.
func (r *rig) decide(q *policy.Request) *policy.Decision {
	r.Helper()
	name := func(codec.UUID) (string, bool) { return r.topic, r.topic != "" }
	d := r.chain.Decide(r.Context(), q, name)
	if err := d.Trail[0].Err; err != nil {
		r.Fatal(err)
	}
	if r.chain.Ignores(q, name) && (d.Edited() || d.Disturbs() || d.DryRuns != nil) {
		r.Errorf("the chain ignores a request with the decision %+v", d)
	}
	return d
}

func forwarded(d *policy.Decision) (types string) {
	for _, p := range piecesOf(d) {
		types += strings.Repeat(string(letters[p.Forwarded]), int(p.Last-p.First+1))
	}
	return types
}

const retry = `rules: [{name: retry, match: {type: reject}, do: {change: release}}]`

func TestMatch(t *testing.T) {
	t.Parallel()
	for conditions, want := range map[string]string{
		"group: bill*":                       "lllal",
		"group: [a, b]":                      "jjjaj",
		"topic: orders, partitions: 0":       "lllal",
		"topic: AAAAAAAAAAAAAAAAAAAAAA":      "lllal",
		"topic: A*":                          "jjjaj", // not the id
		"partitions: [1]":                    "jjjaj",
		"offsets: 1":                         "jljaj",
		"offsets: 2..":                       "jjlal",
		"delivery_count: 2..3":               "lllal",
		"delivery_count: 1":                  "jjjaj",
		"key: [k1, k4]":                      "jljal",
		"header: {tenant: acme}":             "ljlal",
		"header: {tenant: acme}, offsets: 2": "jjlaj",
		"header: {tenant: '*', x: '*'}":      "jjjaj",
		"client_id: pod-b":                   "jjjaj",
		"principal: 'User:*'":                "jjjaj",
		"api: ShareAcknowledge":              "jjjaj",
		"api: ShareFetch, everything: true":  "lllal",
	} {
		config := strings.Replace(retry, "reject", "reject, "+conditions, 1)
		r := newRig(t, config, Options{})
		if got := forwarded(r.decide(request("jjjaj", 2))); got != want {
			t.Errorf("%s: forwarded %s, want %s", conditions, got, want)
		}
		const earlierRule = "[{name: earlier, match: {type: reject}, do: {delay: 1s}, dry_run: true}, "
		second := newRig(t, strings.Replace(config, "[", earlierRule, 1), Options{})
		if got := forwarded(second.decide(request("jjjaj", 2))); got != want {
			t.Errorf("%s in a later rule: forwarded %s, want %s", conditions, got, want)
		}
		if reads := strings.Contains(conditions, "key") ||
			strings.Contains(conditions, "header"); r.chain.ReadsRecords() != reads {
			t.Errorf("%s: records must be kept only if a rule needs them", conditions)
		}
	}
}

func TestFirstRuleDecidesAndDryRunsGoOn(t *testing.T) {
	t.Parallel()
	const config = `rules:
- {name: dry, match: {type: release, key: "k*"}, do: {change: reject}, dry_run: true}
- {name: spare, match: {type: release, offsets: 1}, do: {delay: 1s}}
- {name: rest, match: {type: [release, renew]}, do: {change: reject}}
- {name: undo, match: {type: reject}, do: {change: release}}`

	d := newRig(t, config, Options{}).decide(request("llln", 1))
	want := policy.DryRun{
		Last:   2,
		Would:  "change",
		From:   policy.Release,
		To:     policy.Reject,
		Rule:   "dry",
		Policy: "rules",
	}

	for i := range d.DryRuns {
		d.DryRuns[i].Reason = ""
	}

	if forwarded(d) != "jljj" || piecesOf(d)[0].Rule != "rest" || len(d.DryRuns) != 1 ||
		d.DryRuns[0] != want {
		t.Errorf("decision: got %+v, want jljj by the rule rest, and the dry run %+v", d, want)
	}

	d = newRig(t, config, Options{DryRun: true}).decide(request("lll", 1))
	if d.Edited() || d.Disturbs() || len(d.DryRuns) != 4 {
		t.Errorf("with dry_run for the policy: got %+v, want only 4 dry runs", d)
	}
}

func TestNoRejectOnAGuess(t *testing.T) {
	t.Parallel()
	r := newRig(t, `rules:
- {name: spare, match: {type: [release, reject], topic: orders, key: k0}, do: {delay: 1s}}
- {name: drop, match: {type: release}, do: {change: reject}}
- {name: retry, match: {type: reject}, do: {change: release}}`, Options{})
	if got := forwarded(r.decide(request("llllll", 1))) + " " +
		forwarded(r.decide(request("jjjjjj", 1))); got != "ljjjjl jlllll" {
		t.Errorf("without the last record: forwarded %s, want ljjjjl jlllll", got)
	}

	r.topic = ""
	if got := forwarded(r.decide(request("llj", 1))); got != "lll" || r.log.count("the rule spare is skipped") != 1 {
		t.Errorf("without the name of the topic: forwarded %s, want lll and one warning", got)
	}
}

func TestClaimsHaveNoEffect(t *testing.T) {
	t.Parallel()
	r := newRig(t, `rules: [{name: retry, match: {type: reject, key: "*"}, do: {change: release, delay: 1s}}]`,
		Options{})
	q := request("jj", 1)
	q.Topics = topics(codec.AckBatch{LastOffset: math.MaxInt64 - 1, Types: []byte{byte(policy.Reject)}})

	if pieces := piecesOf(r.decide(q)); len(pieces) != 2 || pieces[0].Last != 1 ||
		pieces[1].Forwarded != policy.Reject {
		t.Errorf("pieces: got %+v, want offsets up to 1, and the rest still rejected", pieces)
	}

	q.Held = nil
	if d := r.decide(q); d.Edited() || d.Disturbs() {
		t.Errorf("without a delivery: got %+v, want no effect", d)
	}

	q = request("jj", 1)
	q.Carrier = policy.TxnShareAcknowledge
	if d := r.decide(q); d.Edited() || d.Disturbs() {
		t.Errorf("in a transaction: got %+v, want no effect", d)
	}
}

func TestNoReleaseOfALastDelivery(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		Options
		want     string
		warnings int
	}{
		"assumed":          {Options{}, "lllljj", 0},
		"assumed with dlq": {Options{DeadLetters: true}, "ljjjjj", 1},
		"configured":       {Options{DeadLetters: true, Limit: limit(3, policy.LimitConfigured)}, "lljjjj", 0},
		"from the broker":  {Options{DeadLetters: true, Limit: limit(6, policy.LimitFromBroker)}, "lllllj", 0},
	} {
		r := newRig(t, retry, c.Options)
		got := ""
		for count := range int16(6) {
			got += forwarded(r.decide(request("j", count+1)))
		}
		if warnings := r.log.count("audit.delivery_limits"); got != c.want || warnings != c.warnings {
			t.Errorf("%s: got %s and %d warnings, want %s and %d", name, got, warnings, c.want, c.warnings)
		}
	}
}

func TestWarningNamesTheOutageBehindAnAssumedLimit(t *testing.T) {
	t.Parallel()
	for outage, want := range map[string]string{"no answer in time": "now: no answer in time", "": "DescribeConfigs"} {
		r := newRig(t, retry, Options{DeadLetters: true, LimitOutage: func(string) string { return outage }})
		got := forwarded(r.decide(request("j", 2)))
		if got != "j" || r.log.count(want) != 1 || r.log.count("only first deliveries") != 1 {
			t.Errorf("outage %q: got %s and the log %s, want a Reject and one warning with %q",
				outage, got, &r.log.text, want)
		}
	}
}

// slow stands for dlq.
type slow time.Duration

func (slow) Name() string          { return "slow" }
func (slow) Traits() policy.Traits { return policy.Traits{} }

func (s slow) Decide(context.Context, *policy.Request) (policy.Verdict, error) {
	time.Sleep(time.Duration(s))
	return policy.Verdict{}, nil
}

func TestDelay(t *testing.T) {
	t.Parallel()
	const config = `rules: [{name: wait, match: {type: release}, do: {delay: 1s, double: true}}]`
	aged := func(a policy.Acquisition, age time.Duration) policy.Acquisition {
		a.Acquired = a.Acquired.Add(-age)
		a.LockUntil = a.LockUntil.Add(-age)
		return a
	}

	own := func(age time.Duration) func(*policy.Request) {
		return func(q *policy.Request) { q.Held[0].Acquired[0] = aged(q.Held[0].Acquired[0], age) }
	}
	other := func(age time.Duration) func(*policy.Request) {
		return func(q *policy.Request) {
			a := aged(q.Held[0].Acquired[0], age)
			a.First, a.Last = 7, 9
			q.Leases = append(q.Leases.(holder), a)
		}
	}

	elsewhere := func(age, left time.Duration) func(*policy.Request) {
		return func(q *policy.Request) {
			q.Leases = twoBrokers{q.Leases.(holder), holder{
				{First: 7, Last: 7, Acquired: q.Received.Add(-age), LockUntil: q.Received.Add(left)},
			}}
		}
	}

	for name, c := range map[string]struct {
		types      string
		count      int16
		change     func(*policy.Request)
		wait, want time.Duration
	}{
		"first":   {types: "lgj", count: 1, want: time.Second},
		"doubled": {types: "l", count: 2, want: 2 * time.Second},
		"longest": {types: "l", count: 200, want: 4 * time.Second},
		"accepts": {types: "la", count: 1},
		"renews":  {types: "ln", count: 1},
		"closes":  {types: "l", count: 1, change: func(q *policy.Request) { q.SessionEpoch = -1 }},
		"little lock left": {
			types:  "l",
			count:  3,
			change: own(28 * time.Second),
			want:   900 * time.Millisecond,
		},
		"little lock left in a later range": {
			types: "ll",
			count: 3,
			change: func(q *policy.Request) {
				first := q.Held[0].Acquired[0]
				second := aged(first, 28*time.Second)
				first.Last, second.First = 0, 1
				q.Held[0].Acquired = holder{first, second}
			},
			want: 900 * time.Millisecond,
		},
		"lock is over":                {types: "l", count: 1, change: own(31 * time.Second)},
		"others near half the lock":   {types: "l", count: 3, change: other(14 * time.Second), want: time.Second},
		"others past half the lock":   {types: "l", count: 3, change: other(16 * time.Second)},
		"others have lost their lock": {types: "l", count: 1, change: other(31 * time.Second), want: time.Second},
		"from another broker":         {types: "l", count: 1, change: elsewhere(20*time.Second, 10*time.Second)},
		"a long job was renewed": {
			types:  "l",
			count:  1,
			change: elsewhere(time.Hour, 29*time.Second),
			want:   time.Second,
		},
		"another policy waits": {types: "l", count: 9, wait: 3 * time.Second, want: time.Second},
		"it waits longer":      {types: "l", count: 1, wait: 3 * time.Second},
	} {
		synctest.Test(t, func(t *testing.T) {
			q := request(c.types, c.count)
			if c.change != nil {
				c.change(q)
			}
			if got := newRig(t, config, Options{}, policy.Member{Policy: slow(c.wait)}).
				decide(q).DelayForward; got != c.want {
				t.Errorf("%s: got delay %v, want %v", name, got, c.want)
			}
		})
	}
}

func TestOnlyLiveRulesGuard(t *testing.T) {
	t.Parallel()
	if newRig(t, "rules: []", Options{}).chain.Guards() || newRig(t, retry, Options{DryRun: true}).chain.Guards() ||
		!newRig(t, retry, Options{}).chain.Guards() {
		t.Error("an undecodable request must close its connection only if it could avoid a rule")
	}
}
