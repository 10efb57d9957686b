package page

import (
	"testing"
	"time"

	"github.com/chromedp/chromedp"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/internal/testkit/testenv"
	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/dlq/letter"
)

// writeDeadLetter writes a dead letter that is three hours old.
func (in *incident) writeDeadLetter(dead letter.Letter) {
	dead.Topic = topicOf(dead.Group)
	dead.Payload = letter.Omitted
	dead.Time = time.Now().Add(-3 * time.Hour)
	record := &kgo.Record{Topic: "dlq.earlier"}
	if dead.Retry != nil {
		dead.Payload = letter.Full
		dead.Source = &policy.Record{}
		record.Topic = "ackproxy-scheduled.dlq.earlier"
	}
	for _, h := range dead.Headers(letter.KIP1191) {
		record.Headers = append(record.Headers, kgo.RecordHeader(h))
	}
	must(in.t, in.producer.ProduceSync(in.t.Context(), record).FirstErr())
}

func TestOpenDeadLetters(t *testing.T) {
	testenv.Needs(t, "Chromium")
	t.Parallel()
	in := startIncidentWith(t, toAuditTopic, "billing", "mail", "slow")
	for _, group := range []string{"billing", "mail", "slow"} {
		in.work(group, 5, accept)
	}

	_, err := kadm.NewClient(in.producer).CreateTopic(t.Context(), 1, 1, nil, "dlq.earlier")
	must(t, err)
	in.writeDeadLetter(letter.Letter{Group: "billing", Reason: letter.ClientReject})
	in.writeDeadLetter(letter.Letter{Group: "deleted", Reason: letter.ClientReject})
	in.writeDeadLetter(letter.Letter{Group: "slow", Reason: letter.ReleaseAtLimit, DeliveryCount: 2, LimitUnknown: true})

	ctx := browser(t, in.startLive()+"?group=billing")
	awaitText(t, ctx, "#open-dead-letters", `^Open dead letters 1 the oldest for 3 h.*; see \S*ackproxy dlq ui$`)
	t.Run("the list", func(t *testing.T) {
		awaitText(t, ctx, rowOf("mail"), `^mail healthy$`)
		awaitText(t, ctx, rowOf("billing"), `^billing 1 open dead letter$`)
		awaitText(t, ctx, rowOf("deleted"), `^deleted 1 open dead letter$`)
		awaitText(t, ctx, rowOf("slow"), `^slow 0 open dead letters, 1 unconfirmed$`)
		awaitText(t, ctx, "#attention-title", "dead letters need a decision")
		photograph(t, ctx, "open-dead-letters", "header")
	})
	t.Run("the head", func(t *testing.T) {
		submit(t, ctx, "mail")
		awaitText(t, ctx, "#open-dead-letters", `^Open dead letters 0$`)
		submit(t, ctx, "slow")
		awaitText(t, ctx, "#open-dead-letters", `^Open dead letters 0, 1 unconfirmed see \S*ackproxy dlq ui$`)
	})
	t.Run("an unknown group", func(t *testing.T) {
		run(t, ctx, `history.pushState(null, '', '?group=biling'); dispatchEvent(new PopStateEvent('popstate'))`)
		awaitText(t, ctx, "#summary", `^biling unknown group`)
		checkLacks(t, ctx, "#summary", "Open dead letters")
	})
	t.Run("a proxy does not count", func(t *testing.T) {
		do(t, ctx, chromedp.Navigate(in.address()+"?group=billing"))
		awaitText(t, ctx, "#open-dead-letters", `^Open dead letters not counted run ackproxy report -c FILE$`)
		checkLacks(t, ctx, "#groups", "healthy")
	})
}

func TestScheduledDeadLetters(t *testing.T) {
	testenv.Needs(t, "Chromium")
	t.Parallel()
	in := startIncidentWith(t, toAuditTopic, "billing", "mail", "slow")
	for _, group := range []string{"billing", "mail", "slow"} {
		in.work(group, 5, accept)
	}

	_, err := kadm.NewClient(in.producer).CreateTopics(t.Context(), 1, 1, nil, "dlq.earlier", "ackproxy-scheduled.dlq.earlier")
	must(t, err)
	schedule := func(group string, offset int64, dueIn time.Duration) {
		retry := letter.Retry{Due: time.Now().Add(dueIn)}
		in.writeDeadLetter(letter.Letter{Group: group, Offset: offset, Reason: letter.ClientReject, Retry: &retry})
	}
	schedule("billing", 0, 150*time.Minute)
	schedule("billing", 1, 5*time.Hour)
	schedule("slow", 0, -2*time.Hour)
	schedule("slow", 1, time.Hour)
	schedule("idle", 0, time.Hour)

	ctx := browser(t, in.startLive()+"?group=billing")
	awaitText(t, ctx, "#scheduled-dead-letters", `^Scheduled retries 2 the next in 2 h`)
	awaitText(t, ctx, "#open-dead-letters", `^Open dead letters 0$`)
	awaitText(t, ctx, rowOf("billing"), `^billing 2 scheduled retries healthy$`)
	awaitText(t, ctx, rowOf("slow"), `^slow 1 open dead letter 1 scheduled retry$`)
	awaitText(t, ctx, rowOf("idle"), `^idle 1 scheduled retry`)
	checkLacks(t, ctx, "#attention-title", "need a decision")
	photograph(t, ctx, "scheduled-dead-letters", "header")

	submit(t, ctx, "mail")
	awaitText(t, ctx, "#summary", `^mail`)
	checkLacks(t, ctx, "#summary", "Scheduled")
}

// rowOf returns the selector of a group without findings in the list.
func rowOf(group string) string { return `#groups li[title="` + group + `"]` }
