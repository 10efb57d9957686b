package explain

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/clitest"
	"github.com/ackproxy/ackproxy/internal/inspect/story"
	"github.com/ackproxy/ackproxy/internal/testkit/logtest"
)

// releases delivers and releases the offset 0 n times, once a second.
func releases(p *logtest.Consumer, n int) {
	for count := 1; count <= n; count++ {
		p.Deliver(float64(count), 0, 0, count).Ack(float64(count)+0.5, "release", logtest.Accepted)
	}
}

const inTransaction = `"request":{"carrier":"txn_share_acknowledge"}`

// known has logs of two proxies, with the headline for orders/0/0, a text that must appear, and one that must not.
var known = map[string]struct {
	write                   func(a, b *logtest.Consumer)
	headline, with, without string
}{
	"limit 2, with a letter": {func(a, _ *logtest.Consumer) {
		a.Limit, a.LimitSource = 2, "broker"
		releases(a, 1)
		a.Deliver(2, 0, 0, 2).Ack(3, "release", logtest.Accepted, logtest.Letters(0, 0, ""))
	}, "dead-lettered", `to topic "dlq.orders"`, "delivery 3"},
	"limit 2, in a log without fields": {func(a, _ *logtest.Consumer) {
		releases(a, 1)
		a.Deliver(2, 0, 0, 2).Ack(3, "release", logtest.Accepted,
			`"policy":[{"name":"dlq","action":"pass","reason":"dead letters: 1 produced, 1 for a release at the delivery limit"}]`)
	}, "dead-lettered", "", "delivery 3"},
	"a letter does not make a refuted limit true": {func(a, _ *logtest.Consumer) {
		a.Deliver(1, 0, 0, 5).Ack(2, "release", logtest.Accepted, logtest.Letters(0, 0, ""))
		a.Deliver(3, 9, 9, 6)
	}, "released, will be delivered again", "A dead letter was written nonetheless", ""},
	"limit 8": {func(a, _ *logtest.Consumer) {
		a.Limit, a.LimitSource = 8, "configured"
		releases(a, 5)
	}, "released, will be delivered again", "as delivery 6", "Lost"},
	"at a known limit": {func(a, _ *logtest.Consumer) {
		a.Limit, a.LimitSource = 3, "broker"
		releases(a, 3)
	}, "archived by the broker at the delivery limit", "Lost", "assumed"},
	"at an assumed limit": {func(a, _ *logtest.Consumer) {
		releases(a, 5)
	}, "waiting for redelivery or archived, depending on the delivery limit (archived with a limit of 5, which ackproxy assumes)",
		"", "Lost"},
	"below an assumed limit": {func(a, _ *logtest.Consumer) {
		releases(a, 2)
	}, "released; waiting for redelivery or archived, depending on the delivery limit",
		"the broker has archived the record", ""},
	"another record refutes the limit": {func(a, b *logtest.Consumer) {
		releases(a, 5)
		b.Deliver(7, 9, 9, 6)
	}, "released, will be delivered again", "", "last allowed delivery"},
	"another group does not": {func(a, b *logtest.Consumer) {
		releases(a, 5)
		b.Group = "h"
		b.Deliver(7, 9, 9, 6)
	}, "waiting for redelivery or archived, depending on the delivery limit (archived with a limit of 5, which ackproxy assumes)",
		"", ""},
	"the log begins after the last Release": {func(a, _ *logtest.Consumer) {
		a.Limit, a.LimitSource = 2, "broker"
		a.Line("share.presumed_archived", 3,
			`"lease":{"ranges":[{"first":0,"last":0,"count":2}],"reason":"released","assumed_limit":2,"delivery_limit":2,"limit_source":"broker"}`)
	}, "archived by the broker at the delivery limit", "do not show whether the record has a dead letter",
		"had not acknowledged"},
	"a new leader repeats the count": {func(a, _ *logtest.Consumer) {
		releases(a, 4)
		old, repeated := a.Deliver(5, 0, 0, 5), a.Deliver(12, 0, 0, 5)
		old.Lapse(19, "lock_timeout")
		repeated.Ack(19.5, "accept", logtest.Accepted)
	}, "accepted", "accepted it after 7.5 s (lock: 12 s)", "last allowed delivery"},
	"the old leader refuses": {func(a, _ *logtest.Consumer) {
		d := a.Deliver(5, 0, 0, 4)
		d.Ack(6, "accept", logtest.NotLeader)
		d.Lapse(19, "lock_timeout")
	}, "not acknowledged, will be delivered again", "", "delivery 5"},
	"the old leader refuses at the last delivery": {func(a, _ *logtest.Consumer) {
		d := a.Deliver(5, 0, 0, 5)
		d.Ack(6, "accept", logtest.NotLeader)
		d.Lapse(19, "lock_timeout")
	}, "unknown", "The new leader delivers the record once more", "delivery 6"},
	"the first delivery arrives after the second": {func(a, _ *logtest.Consumer) {
		a.Deliver(1, 0, 0, 2).Ack(1.02, "accept", logtest.Accepted)
		a.Deliver(1.05, 0, 0, 1).Ack(1.1, "release", logtest.Accepted)
	}, "accepted", "had no effect", ""},
	"the group is reset": {func(a, _ *logtest.Consumer) {
		releases(a, 1)
		a.Deliver(2, 0, 0, 2).Ack(3, "accept", logtest.Accepted)
		a.Deliver(6, 0, 0, 1)
	}, "held by a member", "", ""},
	"a reset is closer than clocks agree": {func(a, b *logtest.Consumer) {
		a.Skew, b.Skew = 2, -2
		a.Deliver(3, 0, 0, 1).Ack(3.1, "reject", logtest.Accepted)
		b.Deliver(5, 0, 0, 1).Ack(5.1, "accept", logtest.Accepted)
	}, "unknown", "The group was reset", "Lost"},
	"and the record waits": {func(a, b *logtest.Consumer) {
		a.Skew, b.Skew = 2, -2
		a.Deliver(3, 0, 0, 1).Ack(3.1, "accept", logtest.Accepted)
		b.Deliver(5, 0, 0, 1).Ack(5.1, "release", logtest.Accepted)
	}, "unknown", "The group was reset", "Settled"},
	"and the order does not matter": {func(a, b *logtest.Consumer) {
		a.Deliver(3, 0, 0, 1).Ack(3.1, "accept", logtest.Accepted)
		b.Deliver(5, 0, 0, 1).Ack(5.1, "accept", logtest.Accepted)
	}, "accepted", "clocks", ""},
	"a reset is longer ago": {func(a, b *logtest.Consumer) {
		a.Deliver(1, 0, 0, 1).Ack(1.1, "reject", logtest.Accepted)
		a.Deliver(20, 0, 0, 1).Ack(20.1, "release", logtest.Accepted)
		b.Deliver(21, 0, 0, 2).Ack(21.1, "accept", logtest.Accepted)
	}, "accepted", "", ""},
	"a marker": {func(a, _ *logtest.Consumer) {
		a.Deliver(1, 0, 0, 1).Ack(2, "gap", logtest.Accepted)
	}, "there is no record at this offset", "", "Lost"},
	"a marker that nobody acknowledges": {func(a, _ *logtest.Consumer) {
		a.Line("share.acquire", 1, `"lease":{"ranges":[{"first":0,"last":1,"count":4}],"markers":[0]}`)
		a.Deliver(20, 0, 1, 5).Lapse(34, "lock_timeout")
	}, "there is no record at this offset", "", "last allowed delivery"},
	"a gap over a record": {func(a, _ *logtest.Consumer) {
		a.Deliver(1, 0, 0, 1).Ack(2, "gap", logtest.Accepted, `"anomalies":["gap_over_delivered"]`)
	}, "archived by the broker, because it was acknowledged as a gap", "Lost", "inferred"},
	"a clock is 2 s ahead": {func(a, b *logtest.Consumer) {
		a.Skew = 2
		releases(a, 1)
		b.Deliver(1.6, 0, 0, 2).Ack(1.7, "reject", logtest.Accepted)
	}, "rejected", `to clients "a" and "b"`, "clocks"},
	"a clock is an hour ahead": {func(a, b *logtest.Consumer) {
		a.Skew = 3600
		releases(a, 1)
		b.Deliver(2, 0, 0, 2).Ack(3, "accept", logtest.Accepted)
	}, "accepted", `proxies "a" and "b"`, ""},
	"a clock is set back": {func(a, _ *logtest.Consumer) {
		releases(a, 1)
		a.Skew = -60
		a.Deliver(2, 0, 0, 2).Ack(3, "accept", logtest.Accepted)
	}, "accepted", "", ""},
	"one sidecar": {func(a, _ *logtest.Consumer) {
		releases(a, 1)
	}, "released, will be delivered again",
		`Source: the audit log of proxy "a". Events from other proxies, if any, are not included.`, ""},
	"no error for a late Accept": {func(a, _ *logtest.Consumer) {
		a.Deliver(1, 0, 0, 1).Ack(14, "accept", logtest.Accepted)
	}, "unknown", "no longer held the record", ""},
	"no response to the last Accept": {func(a, _ *logtest.Consumer) {
		d := a.Deliver(1, 0, 0, 5)
		d.Ack(2, "accept", logtest.NoAnswer)
		d.Lapse(3, "connection_closed")
	}, "unknown", "", "Lost"},
	"its letter was produced": {func(a, _ *logtest.Consumer) {
		a.Deliver(1, 0, 1, 1).Ack(2, "reject", logtest.Accepted, logtest.Letters(0, 0, ""))
	}, "dead-lettered", "", "no dead letter"},
	"its neighbour's letter was": {func(a, _ *logtest.Consumer) {
		a.Deliver(1, 0, 1, 1).Ack(2, "reject", logtest.Accepted, logtest.Letters(1, 1, ""))
	}, "rejected", "no dead letter", ""},
	"an older log does not say whose": {func(a, _ *logtest.Consumer) {
		a.Deliver(1, 0, 1, 1).Ack(2, "reject", logtest.Accepted,
			`"policy":[{"action":"pass","reason":"dead letters: 1 produced, 1 forwarded"}]`)
	}, "rejected", "does not say which", "no dead letter"},
	"an inferred letter": {func(a, _ *logtest.Consumer) {
		a.Limit, a.LimitSource = 2, "broker"
		a.Deliver(1, 0, 0, 2).Lapse(15, "lock_timeout")
		a.Line("share.dead_letter", 16, logtest.Letters(0, 0, ""))
	}, "dead-lettered", "", ""},
	"a later process drops the payload": {func(a, b *logtest.Consumer) {
		spooled := strings.Replace(logtest.Letters(0, 0, ""), "produced", "spooled", 1)
		a.Deliver(1, 0, 0, 1).Ack(2, "reject", logtest.Accepted, spooled)
		b.Line("share.dead_letter", 60, logtest.Letters(0, 0, "too large"))
	}, "dead-lettered without its payload", "too large", "twice"},
	"missed requests": {func(a, _ *logtest.Consumer) {
		a.Deliver(1, 0, 0, 1)
		a.Control(2, `"kind":"missed","outcomes":3`)
	}, "unknown", "3 requests", ""},
	"an unrelated proxy crashes": {func(a, b *logtest.Consumer) {
		releases(a, 1)
		b.Group = "h"
		b.Deliver(1, 9, 9, 1)
		b.Crash(3)
	}, "released, will be delivered again", "", "killed"},
	"another proxy of the group crashes": {func(a, b *logtest.Consumer) {
		releases(a, 1)
		b.Deliver(1, 9, 9, 1)
		b.Crash(3)
	}, "unknown", `killed (proxy "b")`, ""},
	"it crashes while the record is held": {func(a, b *logtest.Consumer) {
		a.Deliver(1, 0, 0, 1)
		b.Deliver(1, 9, 9, 1)
		b.Crash(3)
	}, "held by a member", "", "killed"},
	"an intent that has its line": {func(a, _ *logtest.Consumer) {
		d := a.Deliver(1, 0, 0, 1)
		d.Ack(2, "accept", logtest.Refused)
		d.Ack(2, "accept", logtest.NoAnswer, `"recovered_from":"a/1"`)
	}, "held by a member", "", "No response"},
	"an Accept in a transaction": {func(a, _ *logtest.Consumer) {
		a.Deliver(1, 0, 0, 1).Ack(2, "accept", logtest.Accepted, inTransaction)
	}, "unknown, not final: it depends on a transaction", "", "Settled"},
	"and another delivery": {func(a, b *logtest.Consumer) {
		a.Deliver(1, 0, 0, 1).Ack(2, "accept", logtest.Accepted, inTransaction)
		b.Deliver(3, 0, 0, 2)
	}, "held by a member", "", ""},
	"two Accepts for a delivery": {func(a, _ *logtest.Consumer) {
		d := a.Deliver(1, 0, 0, 1)
		d.Ack(2, "accept", logtest.Accepted)
		d.Ack(3, "accept", logtest.Accepted)
	}, "accepted", "sent a second acknowledgement (Accept) for delivery 1 after 2 s", "sent a late"},
	"a late Accept follows the next delivery": {func(a, b *logtest.Consumer) {
		a.Deliver(1, 0, 0, 1).Ack(16, "accept", logtest.Refused)
		b.Deliver(13, 0, 0, 2).Ack(14, "accept", logtest.Accepted)
	}, "accepted", "no error.\n09:00:16.000  Client \"a\" sent a late Accept for delivery 1", ""},
	"a log without deliveries": {func(a, _ *logtest.Consumer) {
		for at := range 5 {
			a.Line("share.ack", float64(at),
				`"ack":{"asked":[{"first":0,"last":0,"type":"release"}],"forwarded":"same"},`+logtest.Accepted)
		}
	}, "waiting for redelivery or archived, depending on the delivery limit (archived with a limit of 5, which ackproxy assumes)",
		"Delivered 5 times", "sent a late"},
}

// explain says what is known, and no more.
func TestSaysWhatIsKnown(t *testing.T) {
	for name, c := range known {
		t.Run(name, func(t *testing.T) {
			a, b := logtest.Sidecar("a"), logtest.Sidecar("b")
			c.write(a, b)
			r := clitest.RunWithStdin(strings.Join(slices.Concat(b.Written(), a.Written(), b.Written()), ""), "explain",
				"orders-0@0", "--group", "g")
			if !strings.HasPrefix(r.Out, `orders/0/0 in group "g": `+c.headline+"\n") ||
				!strings.Contains(r.Out, c.with) || c.without != "" && strings.Contains(r.Out, c.without) {
				t.Errorf("want %q, with %q, without %q:\n%s%s", c.headline, c.with, c.without, r.Out, r.Err)
			}
		})
	}
}

func TestAssumptionsInJSON(t *testing.T) {
	a := logtest.Sidecar("a")
	releases(a, 5)
	r := clitest.RunWithStdin(strings.Join(a.Written(), "")+`{"v":2,"type":"share.ack"}`, "explain",
		"orders/0/0", "-o", "json")
	if !strings.Contains(r.Out, `"state":"archived"`) || !strings.HasSuffix(r.Out,
		`"lacks":[],"proxies":["a"],"assumed_limit":5}`+"\n") || !strings.Contains(r.Err, "newer") {
		t.Errorf("got %+v, want archived with an assumed limit of 5, and a warning about a newer event", r)
	}
}

// Lines at the end of a run leave no hole. Only the next run reports them, to all its sinks.
func TestLinesThatASinkLostAtTheEnd(t *testing.T) {
	a := logtest.Sidecar("a")
	releases(a, 2)
	last, err := story.Parse([]byte(a.Written()[len(a.Written())-1]))
	if err != nil {
		t.Fatal(err)
	}

	gap := fmt.Sprintf(`{"v":1,"type":"audit.control","stream":{"id":"a/next","seq":2},"time":{"event":%[1]q},"control":{"kind":"gap",`+
		`"reason":"sink_error","sink":"stdout","first_seq":%[2]d,"last_seq":%[2]d,"lost":{"share.ack":1},"from":%[1]q,"to":%[1]q},"recovered_from":%[3]q}`,
		last.At().Format(time.RFC3339Nano), last.Stream.Seq, last.Stream.ID)
	for kept, lacks := range map[int]bool{len(a.Written()) - 1: true, len(a.Written()): false} {
		r := clitest.RunWithStdin(strings.Join(a.Written()[:kept], "")+gap+"\n", "explain", "orders/0/0")
		if strings.Contains(r.Out, `1 event, which the sink "stdout" did not take`) != lacks {
			t.Errorf("with %d events: got %+v, want the sink's loss named: %t", kept, r, lacks)
		}
	}
}

func TestNothingKnownNamesGaps(t *testing.T) {
	a := logtest.Sidecar("a")
	releases(a, 1)
	a.Control(2, `"kind":"missed","outcomes":3`)
	a.Crash(3)
	r := clitest.RunWithStdin(strings.Join(a.Written(), ""), "explain", "orders/1/7")
	if !strings.Contains(r.Err, "but is missing the last events before ackproxy was killed") ||
		!strings.Contains(r.Err, "of 2 gaps") {
		t.Errorf("got %q, want the kill named as one of 2 gaps", r.Err)
	}
}
