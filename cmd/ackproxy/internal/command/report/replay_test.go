package report

import (
	"encoding/json"
	"errors"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/clitest"
	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/internal/testkit/logtest"
	"github.com/ackproxy/ackproxy/policy/audit/event"
	"github.com/ackproxy/ackproxy/policy/dlq/redrive"
)

func TestReplayEndsTheFinding(t *testing.T) {
	brokers := clitest.Cluster(t, kfake.SeedTopics(1, "orders"))
	connection := []kgo.Opt{kgo.SeedBrokers(brokers)}
	client, err := kgo.NewClient(connection...)
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()

	topics, err := kadm.NewClient(client).ListTopics(t.Context())
	if err = errors.Join(err, client.ProduceSync(t.Context(), &kgo.Record{Topic: "orders"}).FirstErr()); err != nil {
		t.Fatal(err)
	}

	l := new(logtest.Log)
	l.Member("pod-a").Deliver(1, 0, 0, 1).Ack(2, "reject")
	log := strings.ReplaceAll(l.String(), logtest.TopicID("orders"), codec.UUID(topics["orders"].ID).String())
	report := func(want string, args ...string) string {
		t.Helper()
		r := clitest.RunWithStdin(log, append([]string{"report", "--bootstrap-server", brokers}, args...)...)
		if !strings.Contains(r.Out, want) {
			t.Fatalf("got %+v, want %q", r, want)
		}
		return r.Out
	}

	report("> lost.jsonl # with the same input\n  Preview: ackproxy dlq redrive --records lost.jsonl --reread orders")
	report(" --dry-run\n  Replay: ackproxy dlq redrive --records lost.jsonl --reread orders --bootstrap-server")

	o := redrive.Options{Client: connection, Reread: "orders", Records: make([]redrive.Range, 1)}
	if err := json.Unmarshal([]byte(report(`"kind":"lost"`, "--records", "lost", "-o", "json")),
		&o.Records[0]); err != nil {
		t.Fatal(err)
	}
	if _, err := redrive.Run(t.Context(), o); err != nil {
		t.Fatal(err)
	}

	report(`"replayed_to":"orders"`, "--records", "lost", "-o", "json")
	if got := report("1 replayed"); strings.Contains(got, "LOST") {
		t.Errorf("got %s, want no loss", got)
	}
}

func TestReplaySaysWhenItNeedsConsent(t *testing.T) {
	l := new(logtest.Log)
	l.Member("pod-a").Deliver(1, 0, 0, 1).Ack(2, "reject")
	if r := clitest.RunWithStdin(l.String(), "report"); strings.Contains(r.Out, "--ignore-groups") {
		t.Errorf("one group: got %s, want no --ignore-groups", r.Out)
	}

	other := l.Member("pod-b")
	other.Group = "mail"
	other.Deliver(3, 0, 0, 1).Ack(4, "accept")
	r := clitest.RunWithStdin(l.String(), "report")
	if !strings.Contains(r.Out, `"mail" would repeat its work, so add --to RETRY_TOPIC or --ignore-groups`) {
		t.Errorf("two groups: got %s, want the other group and the flag", r.Out)
	}
}

func TestListOfAMistypedTopicWarns(t *testing.T) {
	l := new(logtest.Log)
	member := l.Member("pod-a")
	member.Deliver(1, 0, 0, 1).Ack(2, "reject")
	member.Limited(3, 100, event.ReasonRule, logtest.PauseByRule)

	r := clitest.RunWithStdin(l.String(), "report", "--records", "lost", "--group", "billing", "--topic",
		"order", "-o", "json")
	if !strings.Contains(r.Err, "the log has no deliveries") {
		t.Errorf("got %+v, want a warning that the log has no such deliveries", r)
	}
}

func TestRecordsThatNeedNoReplayGetNoReplayCommand(t *testing.T) {
	for isAcceptedLate, want := range map[bool]string{true: "need no replay", false: "Replay: "} {
		l := new(logtest.Log)
		delivery := l.Member("pod-a").Deliver(1, 0, 0, logtest.Limit)
		if isAcceptedLate {
			delivery.Ack(12, "accept")
		} else {
			delivery.Expire()
		}
		l.Member("pod-a").Deliver(60, 1, 1, 1).Ack(61, "accept")

		out := strings.Join(strings.Fields(clitest.RunWithStdin(l.String(), "report", "-").Out), " ")
		if !strings.Contains(out, want) || strings.Contains(out, "Replay: ") == isAcceptedLate {
			t.Errorf("accepted late %t: got %s, want %q, and a command only for a failed record", isAcceptedLate, out, want)
		}
	}
}
