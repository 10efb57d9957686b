package dlq

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/clitest"
	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/dlq/letter"
	"github.com/ackproxy/ackproxy/policy/dlq/redrive"
)

func wantNoParts(t *testing.T, got string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if strings.Contains(got, part) {
			t.Errorf("want no %q in:\n%s", part, got)
		}
	}
}

// brokerWithUncertainLetters has two dead letters of a second delivery, by a proxy that did not know the limit.
func brokerWithUncertainLetters(t *testing.T) *kfake.Cluster {
	k := testkit.Broker(t, kfake.SeedTopics(1, "orders", "dlq.orders", redrive.HistoryTopic))
	client, err := kgo.NewClient(kgo.SeedBrokers(k.ListenAddrs()...))
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()

	for offset := range int64(2) {
		l := letter.Letter{
			Group: "billing", Topic: "orders", TopicID: k.TopicInfo("orders").TopicID, Offset: offset,
			Reason: letter.ReleaseAtLimit, DeliveryCount: 2, LimitUnknown: true, Payload: letter.Full, Time: time.Now(),
			Source: &policy.Record{},
		}
		record := &kgo.Record{Topic: "dlq.orders", Value: []byte("v")}
		for _, h := range l.Headers(letter.KIP1191) {
			record.Headers = append(record.Headers, kgo.RecordHeader(h))
		}
		if err := client.ProduceSync(t.Context(), record).FirstErr(); err != nil {
			t.Fatal(err)
		}
	}
	return k
}

func TestAdviceForUnconfirmedLettersFitsTheirCause(t *testing.T) {
	k := brokerWithUncertainLetters(t)
	inspect := "inspect --bootstrap-server " + k.ListenAddrs()[0]
	const count = `2 records of group "billing" in topic "dlq.orders" are unconfirmed.`

	denial := k.Fault(kfake.Fault{
		Keys: []kmsg.Key{kmsg.DescribeConfigs}, Err: kerr.GroupAuthorizationFailed, Count: -1,
		When: func(request kmsg.Request) bool {
			return request.(*kmsg.DescribeConfigsRequest).Resources[0].ResourceType != kmsg.ConfigResourceTypeTopic
		},
	})
	r := wantOutput(t, "", inspect, 0, count, "DescribeConfigs", "audit.delivery_limits", "--include delivery_limit")
	wantNoParts(t, r.Out, "had not reached", "no_history", "dlq discard")

	denial.Remove()
	k.SetGroupConfigs("billing", map[string]string{"share.delivery.count.limit": "5"})
	r = wantOutput(t, "", inspect, 0, count, "= 0 open + 2 unconfirmed", "had not reached", "dlq discard",
		"--include delivery_limit")
	wantNoParts(t, r.Out, "DescribeConfigs", "no_history", "None of these", "dlq redrive", "another cause")
}

func TestAdviceForLettersThatARedriveWithoutTheHistoryHasPassed(t *testing.T) {
	broker := withLetters(t, 3)
	client, err := kgo.NewClient(kgo.SeedBrokers(broker))
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()

	var position kadm.Offsets
	position.AddOffset("dlq.orders", 0, 2, -1)
	if err := kadm.NewClient(client).CommitAllOffsets(t.Context(), "ackproxy-redrive.dlq.orders", position); err != nil {
		t.Fatal(err)
	}

	r := wantOutput(t, "", "inspect --bootstrap-server "+broker, 0,
		"= 1 open + 2 unconfirmed", "--include no_history", "dlq discard")
	wantNoParts(t, r.Out, "delivery limit", "delivery_limit", "another cause")
	wantOutput(t, "", "show --filter offset=0 --bootstrap-server "+broker, 0, "unconfirmed: a redrive without the history")
}

func TestDiscardWarnsOfOtherCauses(t *testing.T) {
	var out strings.Builder
	i := &inspection{cmd: newInspectCmd()}
	i.printUnconfirmedRows(&out, []redrive.Row{
		{DLQ: "dlq.orders", Group: "billing", Records: redrive.RecordCounts{Unconfirmed: 2, NoHistory: 1, LimitUnknown: 1}},
	})
	wantParts(t, out.String(), "another cause")
}

func TestWithoutTheHistoryNothingIsCalledOpen(t *testing.T) {
	k := brokerWithUncertainLetters(t)
	k.Fault(kfake.Fault{
		Keys: []kmsg.Key{kmsg.Metadata}, Topic: redrive.HistoryTopic, Err: kerr.TopicAuthorizationFailed, Count: -1,
	})
	r := wantOutput(t, "", "inspect --topic dlq.orders --bootstrap-server "+k.ListenAddrs()[0], 0,
		"Total: 2 failed records.\n", "It is not known which dead letters are still open", "allow Read")
	wantNoParts(t, r.Out, "dlq redrive", "None of these")
}

func TestRowsWithOpenLettersComeFirst(t *testing.T) {
	var out strings.Builder
	i := &inspection{cmd: newInspectCmd()}
	i.printRows(&out, []redrive.Row{
		{Group: "closed", Records: redrive.RecordCounts{Failed: 9, Replayed: 9}},
		{Group: "waiting", Open: 1, Records: redrive.RecordCounts{Failed: 1, Open: 1}},
	}, true)
	if got := out.String(); strings.Index(got, "waiting") > strings.Index(got, "closed") {
		t.Errorf("want the open row first in:\n%s", got)
	}
}

func TestTimeUntilDeletionIsRounded(t *testing.T) {
	for d, want := range map[time.Duration]string{
		7*24*time.Hour - time.Minute: "7 days",
		6*24*time.Hour + time.Minute: "6 days",
		5*time.Hour - time.Minute:    "5 hours",
		time.Second:                  "1 minute",
	} {
		if got := formatRoughly(d); got != want {
			t.Errorf("%v: got %q, want %q", d, got, want)
		}
	}
}

func TestStatusNamesEventsInTheirOrder(t *testing.T) {
	const replay, discard = "replayed to orders/0/7 by ann at 2026-01-15T09:00:00Z", "discarded by bob at 2026-01-15T%s:00:00Z"
	for hour, want := range map[int]string{
		8:  fmt.Sprintf(discard, "08") + ", then " + replay,
		10: replay + ", then " + fmt.Sprintf(discard, "10"),
	} {
		l := redrive.Letter{
			ReturnedTo: "orders", Copies: "orders/0/7", ReplayedBy: "ann", Discarded: true, DiscardedBy: "bob",
			ReplayedAt:  time.Date(2026, 1, 15, 9, 0, 0, 0, time.UTC),
			DiscardedAt: time.Date(2026, 1, 15, hour, 0, 0, 0, time.UTC),
		}
		if got := describeStatus(&l); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestHelpShowsOneWayToNameBrokers(t *testing.T) {
	for _, command := range []string{"inspect", "show", "discard", "redrive"} {
		help := clitest.InProcess(t, "dlq", command, "-h").Out
		wantParts(t, help, "--bootstrap-server ADDR")
		wantNoParts(t, help, "--bootstrap ", "--upstream", "--from", "--source")
	}

	broker := withLetters(t, 1)
	for _, flag := range []string{"--bootstrap " + broker, "--upstream " + broker, "--from kafka://" + broker + "/audit"} {
		wantOutput(t, "", "inspect "+flag, 0, "1 failed record")
	}
}
