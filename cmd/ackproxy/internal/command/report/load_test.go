package report

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/clitest"
	"github.com/ackproxy/ackproxy/internal/inspect/findings"
	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/internal/testkit/logtest"
)

// idleGroup returns a broker on which the group billing has accepted one record, and has left. Others of some ages
// wait.
func idleGroup(t *testing.T, ages ...time.Duration) (address string) {
	t.Helper()
	cluster := testkit.Broker(t, kfake.SeedTopics(1, "orders"))
	cluster.SetGroupConfigs("billing", map[string]string{"share.auto.offset.reset": "earliest"})
	seeds := kgo.SeedBrokers(cluster.ListenAddrs()...)
	produce := func(age time.Duration) {
		producer, err := kgo.NewClient(seeds)
		if err != nil {
			t.Fatal(err)
		}
		defer producer.Close()
		if err := producer.ProduceSync(t.Context(), &kgo.Record{Topic: "orders", Timestamp: time.Now().Add(-age)}).
			FirstErr(); err != nil {
			t.Fatal(err)
		}
	}

	produce(24 * time.Hour)
	member, err := kgo.NewClient(seeds, kgo.ShareGroup("billing"), kgo.ConsumeTopics("orders"),
		kgo.FetchMaxWait(50*time.Millisecond))
	if err != nil {
		t.Fatal(err)
	}

	member.PollFetches(t.Context()).EachRecord(func(r *kgo.Record) { r.Ack(kgo.AckAccept) })
	member.Close()
	for _, age := range ages {
		produce(age)
	}
	return cluster.ListenAddrs()[0]
}

func firstParagraph(text string) string {
	first, _, _ := strings.Cut(text, "\n\n")
	return strings.Join(strings.Fields(first), " ")
}

func TestFirstLinesHaveTheLagAndTheOldestRecord(t *testing.T) {
	address := idleGroup(t, time.Hour, time.Minute, 0)
	d, _ := parse(t, clitest.RunWithStdin("", "report", "-o", "json", "--upstream", address))
	if got := time.Duration(d.Topics[0].OldestWaitingMs) * time.Millisecond; got < 59*time.Minute ||
		got > time.Hour+testkit.Patience {
		t.Errorf("the oldest record has waited %v, want an hour", got)
	}
	const want = "Lag: 3; the oldest record has waited at least "
	if got := firstParagraph(clitest.RunWithStdin("", "report", "--upstream", address).Out); !strings.Contains(got,
		want) {
		t.Errorf("the report begins with %q, want %q in that", got, want)
	}
}

func TestFirstLinesHaveTheNewDeadLetters(t *testing.T) {
	l := new(logtest.Log)
	for i := range int64(100) {
		d := l.Member("pod-a").Deliver(float64(i), 10*i, 10*i+9, 1)
		d.Ack(float64(i)+0.25, "reject", logtest.Accepted, d.Letters())
	}
	const want = "New dead letters: 1,000."
	if got := firstParagraph(clitest.RunWithStdin(l.String(), "report").Out); !strings.Contains(got, want) {
		t.Errorf("the report begins with %q, want %q in that", got, want)
	}
}

func TestIdleGroupWithoutALogHasNoTimelineOf1970(t *testing.T) {
	address := idleGroup(t)
	for _, format := range []string{"text", "json"} {
		r := clitest.RunWithStdin("", "report", "--upstream", address, "--group", "billing", "-o", format)
		if r.Status != 0 || strings.Contains(r.Out, "1970-") || strings.Contains(r.Out, "1969-") {
			t.Errorf("want a report about the present, got %+v", r)
		}
	}
}

func TestRecordsAreNotCountedOnceForEachDelivery(t *testing.T) {
	const records = 151
	l := healthy()
	for offset := int64(1000); offset < 1000+records; offset++ {
		for count := 1; count <= logtest.Limit; count++ {
			at := float64(offset-400) + float64(count)/10
			d := l.Member([]string{"pod-a", "pod-b"}[offset%2]).Deliver(at, offset, offset, count)
			d.Ack(at+0.05, "release")
		}
	}

	d, kinds := parse(t, clitest.RunWithStdin(l.String(), "report", "-o", "json"))
	if !strings.Contains(kinds, "failing") {
		t.Fatalf("the findings are %q, want failing among them", kinds)
	}

	for _, f := range d.Findings {
		if f.Records != records {
			t.Errorf("%s is about %d records, want %d", f.Kind, f.Records, records)
		}
	}

	text := strings.Join(strings.Fields(clitest.RunWithStdin(l.String(), "report").Out), " ")
	if wrong := fmt.Sprint(records*logtest.Limit, " records"); strings.Contains(text, wrong) {
		t.Errorf("the report has %q, want them called deliveries: %s", wrong, text)
	}
}

func TestKilledProxyCountsOnlyForItsOwnGroups(t *testing.T) {
	l := healthy()
	other := l.Member("other-app")
	other.In("shipping").Deliver(100, 0, 9, 1).Ack(101, "accept")
	other.Crash(200)

	for _, args := range [][]string{nil, {"--group", "billing"}, {"--group", "shipping"}} {
		d, _ := parse(t, clitest.RunWithStdin(l.String(), append([]string{"report", "-o", "json"}, args...)...))
		var got []string
		for _, f := range d.Findings {
			got = append(got, string(f.Kind)+" "+f.Group)
		}

		want := "log_incomplete shipping"
		if len(args) > 0 && args[1] == "billing" {
			want = ""
		}
		if strings.Join(got, ", ") != want {
			t.Errorf("with %q, the findings are %q, want %q", args, got, want)
		}
	}
}

// Logs before 0.8.0 show only those unanswered fetches that had acknowledgements.
func TestUnansweredFetchOfAnotherTopic(t *testing.T) {
	l := new(logtest.Log)
	m := l.Member("pod-a")
	for count := 1; count < logtest.Limit; count++ {
		m.Deliver(float64(count), 0, 0, count).Ack(float64(count)+0.5, "release")
	}

	m.Topic = "refunds"
	m.Deliver(4, 0, 0, 1).Ack(5, "accept", logtest.NoAnswer)
	log := strings.ReplaceAll(l.String(), `"carrier":"share_acknowledge"`, `"carrier":"share_fetch"`)
	for _, args := range [][]string{nil, {"--topic", "orders"}} {
		d, _ := parse(t, clitest.RunWithStdin(log, append([]string{"report", "-o", "json"}, args...)...))
		if got := d.Topics[0].Balance; got.Unknown != 1 {
			t.Errorf("with %q, the balance of orders is %+v, want an unknown record", args, got)
		}
	}
}

func TestLetterFromBeforeTheLogIsNotAccountedFor(t *testing.T) {
	l := healthy()
	l.Control("pod-a", 300,
		`"kind":"status","status":{"letters":[{"policy":"dlq","waiting":3,"oldest":`+l.Stamp(-900)+`}]}`)
	d, _ := parse(t, clitest.RunWithStdin(l.String(), "report", "-o", "json"))
	if got := d.Checks[findings.Accounted]; got != findings.NotChecked {
		t.Errorf("accounted is %s, want %s", got, findings.NotChecked)
	}
}

func TestLagNamesWhatItLacks(t *testing.T) {
	d := &document{
		Report: &findings.Report{
			Topics: []findings.Topic{{Group: "billing", Lag: new(int64), PartitionsWithoutLag: 1}},
		},
	}
	if got, want := lagText(d), "Lag: 0, and not known for 1 partition with records."; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
