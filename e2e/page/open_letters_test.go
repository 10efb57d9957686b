package page

import (
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/internal/testkit/testenv"
	"github.com/ackproxy/ackproxy/policy/dlq/letter"
)

func TestOpenDeadLetters(t *testing.T) {
	testenv.Needs(t, "Chromium")
	t.Parallel()
	in := startIncidentWith(t, toAuditTopic, "billing", "mail")
	in.work("billing", 5, accept)
	in.work("mail", 5, accept)

	_, err := kadm.NewClient(in.producer).CreateTopic(t.Context(), 1, 1, nil, "dlq.earlier")
	must(t, err)
	dead := letter.Letter{
		Group: "billing", Topic: topicOf("billing"), Reason: letter.ClientReject, Payload: letter.Omitted,
		Time: time.Now().Add(-3 * time.Hour),
	}
	record := &kgo.Record{Topic: "dlq.earlier"}
	for _, h := range dead.Headers(letter.KIP1191) {
		record.Headers = append(record.Headers, kgo.RecordHeader(h))
	}
	must(t, in.producer.ProduceSync(t.Context(), record).FirstErr())

	ctx := browser(t, in.startLive()+"?group=billing")
	awaitText(t, ctx, "#open-dead-letters", `^Open dead letters 1 the oldest for 3 h`)
	photograph(t, ctx, "open-dead-letters", "header")
	submit(t, ctx, "mail")
	awaitText(t, ctx, "#open-dead-letters", `^Open dead letters 0$`)
}
