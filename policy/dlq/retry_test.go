package dlq

import (
	"fmt"
	"math"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/audit/event"
	"github.com/ackproxy/ackproxy/policy/dlq/letter"
)

const scheduledOrders = "ackproxy-scheduled.dlq.orders"

func parseRetry(keys string) (Config, error) {
	return ParseWithUpstream([]byte("{"+keys+"}"), &Upstream{Bootstrap: []string{"kafka:9092"}})
}

func mustParseRetry(t *testing.T, keys string) *Config {
	t.Helper()
	c, err := parseRetry(keys)
	if err != nil {
		t.Fatal(err)
	}
	return &c
}

func TestRetrySettingsThatCannotWork(t *testing.T) {
	t.Parallel()
	for keys, want := range map[string]string{
		`"retry": {}`:            "only one group reads",
		`"retry": {"rounds": 3}`: "only one group reads",
		`"retry": true`:          "to: source",
		`"retry": {"to": "source", "on": ["reject"]}`:                                   "on",
		`"retry": {"to": "source", "after": []}`:                                        "no job would be retried",
		`"retry": {"to": "source", "backoff": "1h..1m"}`:                                "gets shorter",
		`"retry": {"to": "source", "backoff": "1m..2d"}`:                                "1s to 1d",
		`"retry": {"to": "source", "backoff": "15"}`:                                    "15s..6h",
		`"retry": {"to": "source", "backoff": "1m...1h"}`:                               "15s..6h",
		`"retry": {"to": "retries"}`:                                                    "needs {topic}",
		`"retry": {"to": "{topic}"}`:                                                    "write source",
		`"retry": {"to": "dlq.retry.{topic}"}`:                                          "a name for dead letters",
		`"retry": {"to": "retry {topic}"}`:                                              "name of a topic",
		`"retry": {"to": "source"}, "payload": "omitted"`:                               "without its payload",
		`"retry": {"to": "source"}, "create": {"retention": "1h"}`:                      "create.retention",
		`"retry": {"to": "source"}, "cluster": {"bootstrap": ["other:9092"]}`:           "another cluster",
		`"allowed_prefix": "", "topic": "ackproxy-scheduled.{topic}"`:                   "scheduled topics",
		`"retry": {"to": "source"}, "clusters": {"b": {}}, "rules": [{"cluster": "b"}]`: "retry: false",
	} {
		if _, err := parseRetry(keys); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want an error with %q", keys, err, want)
		}
	}
}

func TestRoutesOfRetries(t *testing.T) {
	t.Parallel()
	c := mustParseRetry(t, `"retry": {"to": "retry.{group}.{topic}"}, "rules": [
		{"match": {"topic": "mail"}, "retry": false},
		{"match": {"topic": "pay", "group": "billing"}, "topic": "dlq.money", "retry": {"to": "pay-again"}},
		{"match": {"topic": "thumbs"}, "retry": {"to": "source"}}]`)

	for _, want := range []struct{ group, topic, route string }{
		{"my group", "orders", "dlq.orders orders retry.my_group.orders"},
		{"billing", "retry.billing.orders", "dlq.orders orders retry.billing.orders"},
		{"audit", "retry.billing.orders", "dlq.retry.billing.orders retry.billing.orders retry.audit.retry.billing.orders"},
		{"billing", "pay-again", "dlq.money pay pay-again"},
		{"billing", "thumbs", "dlq.thumbs thumbs thumbs"},
		{"billing", "mail", "  "},
		{"billing", "retry.billing.mail", "  "},
	} {
		route, _ := c.FindRetry(want.group, want.topic, "")
		if got := fmt.Sprint(route.DLQTopic, " ", route.SourceTopic, " ", route.Target); got != want.route {
			t.Errorf("%s in %s: got %q, want %q", want.group, want.topic, got, want.route)
		}
	}

	if plain := mustParseRetry(t, ""); plain.RunsScheduler() || !c.RunsScheduler() {
		t.Errorf("runs a scheduler: got %v without retry, and %v with it", plain.RunsScheduler(), c.RunsScheduler())
	}
}

func failedJob(reason letter.Reason, cause string) *letter.Letter {
	return &letter.Letter{
		Group: "billing", Topic: "orders", Offset: 7, Reason: reason, Cause: cause, Time: time.UnixMilli(1_800_000_000_000),
		Payload: letter.Full, Source: &policy.Record{Value: []byte("job"), Headers: []policy.RecordHeader{{Key: "own"}}},
	}
}

func writeAndRead(t *testing.T, c *Config, deadLetter *letter.Letter) (letter.Record, letter.Info) {
	t.Helper()
	record, err := c.newRecord(deadLetter)
	if err != nil {
		t.Fatal(err)
	}
	info, _ := letter.Read(record.Headers)
	return record, info
}

func TestWhichFailuresGetARound(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		after   string
		failure *letter.Letter
		least   time.Duration // 0: no round
	}{
		{"release", failedJob(letter.ReleaseAtLimit, ""), 15 * time.Second},
		{"release", failedJob(letter.ClientReject, ""), 0},
		{"release", failedJob(letter.ByPolicy, ""), 0},
		{"release", failedJob(letter.LockExpiredAtLimit, event.ReasonConnectionClosed), 0},
		{"release", failedJob(letter.LockExpiredAtLimit, event.ReasonLockTimeout), 0},
		{"release", failedJob(letter.LockExpiredAtLimit, event.ReasonProxyStopped), 15 * time.Second},
		{"release", failedJob(letter.LockExpiredAtLimit, letter.CauseEndNotLogged), 15 * time.Second},
		{"release", failedJob(letter.LockExpiredAtLimit, event.ReasonBrokerClosed), lateAcceptWait},
		{"release", failedJob(letter.LockExpiredAtLimit, letter.CauseBrokerStalled), lateAcceptWait},
		{"reject", failedJob(letter.ClientReject, ""), 15 * time.Second},
		{"reject", failedJob(letter.ReleaseAtLimit, ""), 0},
		{"policy", failedJob(letter.ByPolicy, ""), 15 * time.Second},
		{"crash", failedJob(letter.LockExpiredAtLimit, event.ReasonConnectionClosed), 15 * time.Second},
		{"crash", failedJob(letter.LockExpiredAtLimit, event.ReasonLockTimeout), lateAcceptWait},
	} {
		record, info := writeAndRead(t, mustParseRetry(t, `"retry": {"to": "source", "after": ["`+c.after+`"]}`), c.failure)
		wait := info.Due.Sub(info.Time)
		isRight := record.HasDue() && c.least <= wait && wait <= c.least*6/5
		if c.least == 0 {
			isRight = !record.HasDue() && strings.Contains(info.NoRetry, "retry.after")
		}
		if !isRight {
			t.Errorf("after %s, %s %s: got %+v, want a wait of %s", c.after, c.failure.Reason, c.failure.Cause, info.Retry, c.least)
		}
	}

	if _, info := writeAndRead(t, mustParseRetry(t, ""), failedJob(letter.ReleaseAtLimit, "")); info.Retry != (letter.Retry{}) {
		t.Errorf("without retry: got %+v, want no header of rounds", info.Retry)
	}
}

func TestJobThatAlwaysFailsEndsAsAnOrdinaryLetter(t *testing.T) {
	t.Parallel()
	c := mustParseRetry(t, `"retry": {"to": "retry.{group}.{topic}"}`)
	failure := failedJob(letter.ReleaseAtLimit, "")

	for rounds := range 25 {
		record, info := writeAndRead(t, c, failure)
		want := min(15*time.Second<<rounds, 6*time.Hour)
		if wait := info.Due.Sub(info.Time); record.Topic != "dlq.orders" || wait < want*4/5 || wait > min(want*6/5, 6*time.Hour) {
			t.Fatalf("after %d rounds: got a wait of %s in %s, want about %s", rounds, wait, record.Topic, want)
		}

		failure = failedJob(letter.ReleaseAtLimit, "")
		failure.Topic = "retry.billing.orders"
		failure.Offset = int64(rounds)
		failure.Source.Headers = letter.Retried(record.InScheduledTopic().Headers, &info)
	}

	record, info := writeAndRead(t, c, failure)
	want := letter.Retry{NoRetry: "it has had all its rounds", Rounds: 25, Job: "orders/0/7", SourceTopic: "orders"}
	if own := letter.Original(record.Headers); info.Retry != want || info.Hops != 1 || len(own) != 1 {
		t.Errorf("got %+v, %d hops and the headers %v; want %+v, 1 hop and the job's own header", info.Retry, info.Hops, own, want)
	}

	failure.Source.Headers = letter.Redriven(record.Headers, &info)
	if _, info := writeAndRead(t, c, failure); info.Rounds != 0 || info.Due.IsZero() || info.Hops != 2 {
		t.Errorf("after a person's replay: got %+v, want new rounds and 2 hops", info)
	}
}

func TestHeadersOfAProducerPlanNoRound(t *testing.T) {
	t.Parallel()
	c := mustParseRetry(t, `"retry": {"to": "source"}`)

	rejected := failedJob(letter.ClientReject, "")
	rejected.Source.Headers = []policy.RecordHeader{{Key: "ackproxy.dlq.due", Value: []byte("2027-01-15T08:00:00.000Z")}}
	if record, info := writeAndRead(t, c, rejected); record.HasDue() || !info.Due.IsZero() {
		t.Errorf("a forged due time: got %+v, want none", info.Retry)
	}

	for name, parent := range map[string]letter.Info{
		"another topic": {ID: "billing/AAAAAAAAAAAAAAAAAAAAAA/0/1", Topic: "carts", Retry: letter.Retry{Rounds: 24}},
		"another group": {ID: "audit/AAAAAAAAAAAAAAAAAAAAAA/0/1", Topic: "orders", Retry: letter.Retry{Rounds: 24}},
	} {
		child := failedJob(letter.ReleaseAtLimit, "")
		child.Source.Headers = letter.Retried(nil, &parent)
		if _, info := writeAndRead(t, c, child); info.Rounds != 0 || info.Due.IsZero() {
			t.Errorf("the rounds of %s: got %+v, want a first round", name, info.Retry)
		}
	}

	if got := c.Retry.Backoff.delay(math.MaxInt32); got != 6*time.Hour {
		t.Errorf("the wait after forged rounds: got %s, want 6h", got)
	}
}

func TestLetterGoesToItsScheduledTopic(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.start(map[string]any{"create": true, "group": map[string]any{"delivery_limit": 5}, "retry": map[string]any{"to": "source"}})
	r.keep(2)
	r.decide(r.request(5, release(0, 0), reject(1, 1)))

	scheduled := r.letters(scheduledOrders, 1)[0]
	if header(scheduled, letter.HeaderVersion) != "2" || string(scheduled.Value) != "a" {
		t.Errorf("got %v, want the released record with version 2", scheduled)
	}
	if open := r.letters("dlq.orders", 1)[0]; header(open, letter.HeaderVersion) != "(none)" || string(open.Value) != "b" {
		t.Errorf("got %v, want the rejected record without a version", open)
	}
}

func TestScheduledTopicThatTakesNothingStopsNoGroup(t *testing.T) {
	t.Parallel()
	fail := func(err *kerr.Error) func(*rig) {
		return func(r *rig) {
			_ = r.cluster.CreateTopic(scheduledOrders, 1, nil)
			r.cluster.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.Produce}, Topic: scheduledOrders, Err: err, Count: -1})
		}
	}
	for name, prepare := range map[string]func(*rig){
		"missing":   func(*rig) {},
		"denied":    fail(kerr.TopicAuthorizationFailed),
		"too large": fail(kerr.MessageTooLarge),
		"compacted": func(r *rig) {
			_ = r.cluster.CreateTopic(scheduledOrders, 1, map[string]string{"cleanup.policy": "compact"})
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := newRig(t)
			prepare(r)
			r.start(map[string]any{"retry": map[string]any{"to": "source", "after": []string{"reject"}}})
			r.keep(1)

			verdict := r.decide(r.request(1, reject(0, 0)))
			open := r.letters("dlq.orders", 1)[0]
			if !hasProduced(verdict, 1) || header(open, "ackproxy.dlq.no-retry") != letter.NoRetryUnwritable || string(open.Value) != "a" {
				t.Errorf("got %s and %v, want a whole letter that says why it is open", results(verdict), open)
			}
			if !r.notices.has("get no rounds") || len(r.policy.HeldGroups()) > 0 {
				t.Errorf("got the notices %q and the holds %v, want a warning and no hold", r.notices.all, r.policy.HeldGroups())
			}
		})
	}
}

func TestOutageOfTheClusterCostsNoRounds(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newVirtualRig(t)
		r.start(map[string]any{"create": true, "budget": "2s", "retry": map[string]any{"to": "source", "after": []string{"reject"}}})
		r.keep(1)

		outage := r.cluster.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.Produce}, Err: kerr.NotEnoughReplicas, Count: -1})
		if verdict := r.decide(r.request(1, reject(0, 0))); !hasSpooled(verdict, 1) {
			t.Fatalf("got %s, want it spooled", results(verdict))
		}
		time.Sleep(2 * time.Minute)
		outage.Remove()
		time.Sleep(2 * time.Minute)

		if r.cluster.PartitionInfo(scheduledOrders, 0).HighWatermark != 1 || r.cluster.PartitionInfo("dlq.orders", 1).HighWatermark != 0 {
			t.Error("got no letter in the scheduled topic, or one in the dead-letter topic")
		}
	})
}

func TestVerdictTellsARoundFromANewJob(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.start(map[string]any{"create": true, "retry": map[string]any{"to": "source", "after": []string{"reject"}}})
	r.keep(4)
	for offset := range int64(2) {
		copied := r.kept[offset]
		copied.Headers = letter.Retried(nil, &letter.Info{ID: "g1/AAAAAAAAAAAAAAAAAAAAAA/0/1", Topic: "orders"})
		r.kept[offset] = copied
	}

	var got []string
	for _, l := range r.decide(r.request(1, reject(0, 3))).DeadLetters {
		got = append(got, fmt.Sprint(l.First, "-", l.Last, l.PayloadReason))
	}
	if want := "0-1" + policy.FailedRound + " 2-3"; strings.Join(got, " ") != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
