package redrive

import (
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/policy/dlq/letter"
)

// commitOffset makes an empty group a reader of a topic.
func commitOffset(t *testing.T, client *kgo.Client, group, topic string) {
	t.Helper()
	var offsets kadm.Offsets
	offsets.AddOffset(topic, 0, 0, -1)
	if err := kadm.NewClient(client).CommitAllOffsets(t.Context(), group, offsets); err != nil {
		t.Fatal(err)
	}
}

// The dead letter that a run sends is the first of its record, whichever group has it.
func TestGroupThatHasDiscardedAJobDoesNotGetItAgain(t *testing.T) {
	for _, order := range [][]string{{"mail", "billing"}, {"billing", "mail"}} {
		t.Run(order[0]+" first", func(t *testing.T) {
			inVirtualTime(t, func(r *virtualRig) {
				for _, group := range order {
					commitOffset(r.t, r.client, group, "orders")
					inGroup := func(l *letter.Letter) { l.Group = group }
					put(r.t, r.client, r.letterWith(0, inGroup), r.letterWith(3, inGroup))
				}
				r.discard("group=mail", "offset=3")

				result, err := Run(r.t.Context(), r.options("group=billing"))
				repeating, alsoFailed := result.RepeatingGroups["orders"], result.AlsoFailedGroups["orders"]
				if err != nil || result.Redriven != 1 || strings.Join(repeating, " ") != "mail" || strings.Join(alsoFailed, " ") != "mail" {
					r.t.Errorf("got %+v, %v; want offset 0 replayed also for mail, and offset 3 skipped for mail", result, err)
				}
			})
		})
	}
}

func TestRedriveChecksWhoReceivesTheRecord(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		readers          string // GROUP:TOPIC
		failed           []string
		to               string
		wantRepeating    string
		wantUnsubscribed string
	}{
		"one group":         {readers: "billing:orders", failed: []string{"billing"}},
		"both groups fail":  {readers: "billing:orders mail:orders", failed: []string{"billing", "mail"}},
		"console consumers": {readers: "billing:orders console-consumer-1:orders", failed: []string{"billing"}},
		"unnamed group":     {readers: "billing:orders", failed: []string{""}},
		"own retry topic":   {readers: "billing:orders mail:orders billing:retry", failed: []string{"billing"}, to: "retry"},
		"retry group":       {readers: "billing:orders mail:orders retrier:retry", failed: []string{"billing"}, to: "retry"},
		"another cluster":   {failed: []string{"billing"}, to: "retry"},
		"one of two fails": {
			readers: "billing:orders mail:orders", failed: []string{"billing"}, wantRepeating: "mail",
		},
		"unnamed one of two": {
			readers: "billing:orders mail:orders", failed: []string{""}, wantRepeating: "billing mail",
		},
		"shared retry topic": {
			readers: "billing:orders mail:orders billing:retry mail:retry", failed: []string{"billing"}, to: "retry",
			wantRepeating: "mail",
		},
		"unread retry topic": {
			readers: "billing:orders console-consumer-1:retry", failed: []string{"billing"}, to: "retry",
			wantUnsubscribed: "billing",
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			opts, client := brokers(t, "orders", "retry", "dlq.orders")
			for _, reader := range strings.Fields(c.readers) {
				group, topic, _ := strings.Cut(reader, ":")
				commitOffset(t, client, group, topic)
			}
			for _, group := range c.failed {
				put(t, client, dead(0, func(l *letter.Letter) { l.Group = group }))
			}

			target := "orders"
			if c.to != "" {
				target = c.to
			}
			wantSkipped := int64(0)
			if c.wantRepeating+c.wantUnsubscribed != "" {
				wantSkipped = 1
			}

			o := Options{Client: opts, Topic: "dlq.orders", To: c.to}
			for _, o.DryRun = range []bool{true, false} {
				r, err := Run(t.Context(), o)
				if err != nil || r.Skipped.Letters() != wantSkipped || r.Redriven != 1-wantSkipped ||
					strings.Join(r.RepeatingGroups[target], " ") != c.wantRepeating ||
					strings.Join(r.UnsubscribedGroups[target], " ") != c.wantUnsubscribed {
					t.Fatalf("got %+v, %v; want %d skipped, for %+v", r, err, wantSkipped, c)
				}
			}

			o.IgnoreGroups = true
			r, err := Run(t.Context(), o)
			if err != nil || r.Redriven != wantSkipped || strings.Join(r.OtherGroups[target], " ") != c.wantRepeating {
				t.Errorf("with consent: got %+v, %v; want %d replayed", r, err, wantSkipped)
			}
			once(t, all(t, opts, target), 1)
		})
	}
}

// A refused dead letter holds up no other, and a later run finds it without a flag once the cause is gone.
func TestRedriveGoesOnAfterARefusalForGroups(t *testing.T) {
	t.Parallel()
	opts, client := brokers(t, "orders", "mails", "dlq.orders")
	commitOffset(t, client, "archive", "orders")
	ofMails := func(l *letter.Letter) { l.Topic = "mails" }
	put(t, client, dead(0, nil), dead(3, ofMails), dead(1, ofMails))

	returns(t, 2, Options{Client: opts})
	returns(t, 0, Options{Client: opts})
	if _, err := kadm.NewClient(client).DeleteGroup(t.Context(), "archive"); err != nil {
		t.Fatal(err)
	}
	returns(t, 1, Options{Client: opts})

	once(t, all(t, opts, "orders"), 1)
	if got := all(t, opts, "mails"); len(got) != 2 {
		t.Errorf("records of the other topic: got %d, want 2", len(got))
	}
}

func TestRereadChecksWhoReceivesTheRecord(t *testing.T) {
	t.Parallel()
	opts, client := brokers(t, "orders", "dlq.orders")
	commitOffset(t, client, "billing", "orders")
	commitOffset(t, client, "mail", "orders")
	put(t, client, &kgo.Record{Topic: "orders", Value: []byte("0")})
	failIn := func(group string) {
		put(t, client, dead(0, func(l *letter.Letter) {
			*l = letter.Letter{Group: group, Topic: "orders", Reason: l.Reason, Payload: letter.Unavailable}
		}))
	}

	list := Options{Client: opts, Reread: "orders", Records: []Range{{Group: "billing", Topic: "orders"}}}
	if r, err := Run(t.Context(), list); err != nil || r.Redriven != 0 || r.Skipped.OtherGroups != 1 {
		t.Errorf("a list: got %+v, %v; want 1 skipped for other groups", r, err)
	}

	fromDLQ := Options{Client: opts, Reread: "orders", Topic: "dlq.orders"}
	failIn("billing")
	returns(t, 0, fromDLQ, "group=billing")
	failIn("mail")
	returns(t, 1, fromDLQ, "group=billing")
}

func TestFailureInAnotherDLQTopicCounts(t *testing.T) {
	t.Parallel()
	opts, client := brokers(t, "orders", "dlq.orders", "dlq.mail")
	commitOffset(t, client, "billing", "orders")
	commitOffset(t, client, "mail", "orders")
	ofMail := dead(0, func(l *letter.Letter) { l.Group = "mail" })
	ofMail.Topic = "dlq.mail"
	put(t, client, dead(0, nil), dead(3, nil), ofMail)

	result, err := Run(t.Context(), Options{
		Client: opts, Topic: "dlq.orders", IsDLQTopic: func(topic string) bool { return strings.HasPrefix(topic, "dlq.") },
	})
	if got := values(all(t, opts, "orders")); err != nil || got != "0" || result.Skipped.OtherGroups != 1 {
		t.Errorf("got the copies %q, %+v, %v; want only the record that has failed in both groups", got, result, err)
	}
}
