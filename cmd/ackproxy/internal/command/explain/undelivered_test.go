package explain

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/clitest"
	"github.com/ackproxy/ackproxy/internal/auditformat/audittopic"
	"github.com/ackproxy/ackproxy/internal/inspect/story"
	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/internal/testkit/logtest"
)

// blockAt7 lets a group accept the offsets 0 to last, except 7, which it renews until a time.
func blockAt7(p *logtest.Consumer, last int64, until float64) {
	p.Deliver(1, 0, 6, 1).Ack(1.1, "accept", logtest.Accepted)
	held := p.Deliver(1, 7, 7, 1)
	p.Deliver(2, 8, last, 1).Ack(2.1, "accept", logtest.Accepted)
	for at := 3.0; at < until; at += 5 {
		held.RenewAt(at, logtest.Accepted)
	}
}

// The log alone tells why group g has no delivery of offset 3000, which group h has accepted.
func TestUndeliveredByTheLog(t *testing.T) {
	for name, one := range map[string]struct {
		write func(*logtest.Consumer)
		want  string // the reason, and the oldest unsettled offset
	}{
		"a full window":            {func(p *logtest.Consumer) { blockAt7(p, 2006, 4) }, "blocked 7"},
		"a small window, for long": {func(p *logtest.Consumer) { blockAt7(p, 106, 60) }, "blocked 7"},
		"a long job":               {func(p *logtest.Consumer) { blockAt7(p, 20, 60) }, "not_reached 7"},
		"a busy group":             {func(p *logtest.Consumer) { p.Deliver(3, 0, 1999, 1) }, "not_reached 0"},
		"a backlog": {func(p *logtest.Consumer) {
			p.Deliver(1, 0, 9, 1).Ack(2, "accept", logtest.Accepted)
		}, "not_reached 0"},
		"a reset": {func(p *logtest.Consumer) {
			p.Deliver(1, 0, 9, 1).Ack(2, "accept", logtest.Accepted)
			p.Deliver(3, 5000, 5009, 1)
		}, "passed 0"},
		"a later start": {func(p *logtest.Consumer) { p.Deliver(3, 5000, 5009, 1) }, "passed 0"},
		"only a claim": {func(p *logtest.Consumer) {
			p.Line("share.ack", 1,
				`"ack":{"asked":[{"first":0,"last":9,"type":"accept"}],"forwarded":"same"},`+logtest.Refused)
		}, ""},
	} {
		g, h := logtest.Sidecar("a"), logtest.Sidecar("b").In("h")
		one.write(g)
		h.Deliver(1, 3000, 3000, 1).Ack(2, "accept", logtest.Accepted)

		log := strings.Join(slices.Concat(g.Written(), h.Written()), "")
		for _, input := range []string{"-", clitest.ConfigFile(t, log)} {
			r := clitest.RunWithStdin(log, "explain", "orders/0/3000", input, "-o", "json")
			accepted, other, _ := strings.Cut(r.Out, "\n")
			got := ""
			if other != "" {
				var u struct {
					Reason string
					Oldest int `json:"oldest_unsettled"`
				}
				json.Unmarshal([]byte(other), &u)
				got = fmt.Sprint(u.Reason, " ", u.Oldest)
			}

			if r.Status != 0 || !strings.Contains(accepted, `"state":"accepted"`) || got != one.want {
				t.Errorf("%s, from %s: %q, want %q: %s%s", name, input, got, one.want, other, r.Err)
			}
		}
	}
}

func TestCommandForTheBlockingRecord(t *testing.T) {
	p := logtest.Sidecar("a").In("it's")
	blockAt7(p, 2006, 60)
	r := clitest.RunWithStdin("", "explain", "orders/0/3000", clitest.ConfigFile(t, strings.Join(p.Written(), "")))
	commands := clitest.Suggested(t, r.Out)
	if r.Status != 1 || len(commands) != 1 || !strings.Contains(r.Out, "waiting behind a record that blocks") {
		t.Fatalf("got %+v, want status 1, a blocked offset and one command", r)
	}
	if r := clitest.RunWithStdin("", commands[0]...); !strings.HasPrefix(r.Out,
		`orders/0/7 in group "it's": held by a member`) {
		t.Errorf("suggested command: got %+v, want offset 7 held by a member", r)
	}
}

// A gap counts only if the group can have had the record during it.
func TestUndeliveredNamesGaps(t *testing.T) {
	p := logtest.Sidecar("a")
	p.Control(1, `"kind":"missed","outcomes":3`)
	p.Deliver(600, 0, 9, 1).Ack(601, "accept", logtest.Accepted)
	p.Crash(602)
	r := clitest.RunWithStdin(strings.Join(p.Written(), ""), "explain", "orders/0/10")
	if !strings.Contains(r.Out, "before ackproxy was killed") || strings.Contains(r.Out, "missed") {
		t.Errorf("got %+v, want the kill named, and nothing missed", r)
	}
}

// Without a login for the groups, an aborted record must not look as if a member had gone around the proxies.
func TestAbortedWithUnknownSettings(t *testing.T) {
	p := logtest.Sidecar("a")
	p.Deliver(1, 0, 1, 1)
	p.Deliver(2, 4, 5, 1)

	u := story.Undelivered{Record: story.Record{Group: "g", Offset: 2}, Progress: &story.Progress{}, Log: &story.Log{},
		Source: &story.SourcePartition{Partitions: 1, End: 6, StableEnd: 6, Content: story.ContentAborted}}
	for _, line := range p.Written() {
		e, _ := story.Parse([]byte(line))
		u.Progress.Add(e)
	}

	if got := u.Reason(); got != story.Aborted {
		t.Errorf("reason with unknown settings: got %v, want Aborted", got)
	}

	u.Group = &story.SourceGroup{IsolationLevel: "read_uncommitted"}
	if got := u.Reason(); got != story.Passed {
		t.Errorf("reason with read_uncommitted: got %v, want Passed", got)
	}
}

func TestBrokersTellTheDeliveryLimit(t *testing.T) {
	cluster := testkit.Broker(t, kfake.SeedTopics(1, "orders"))
	p := logtest.Sidecar("a").In("g")
	p.Deliver(1, 0, 0, 1).Ack(2, "release", logtest.Accepted)
	p.Deliver(3, 0, 0, 2).Ack(4, "release", logtest.Accepted)
	id := audittopic.FormatTopicID(cluster.TopicInfo("orders").TopicID)

	log := strings.ReplaceAll(strings.Join(p.Written(), ""), logtest.TopicID("orders"), id)
	for limit, want := range map[string]string{"2": `"state":"archived"`, "3": `"state":"released"`} {
		cluster.SetGroupConfigs("g", map[string]string{"share.delivery.count.limit": limit})
		r := clitest.RunWithStdin(log, "explain", "orders/0/0", "-", "--group", "g", "--upstream",
			cluster.ListenAddrs()[0], "-o", "json")
		if !strings.Contains(r.Out, want) || strings.Contains(r.Out, `"assumed_limit"`) {
			t.Errorf("limit %s: got %+v, want %s and no assumed limit", limit, r, want)
		}
	}
}

func TestDeletedRecordIsNotRedelivered(t *testing.T) {
	cluster := testkit.Broker(t, kfake.SeedTopics(1, "orders"))
	client, err := kgo.NewClient(kgo.SeedBrokers(cluster.ListenAddrs()...), kgo.DefaultProduceTopic("orders"))
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()

	if err := client.ProduceSync(t.Context(), kgo.StringRecord("a"), kgo.StringRecord("b")).FirstErr(); err != nil {
		t.Fatal(err)
	}
	if _, err := kadm.NewClient(client).DeleteRecords(t.Context(), kadm.Offsets{"orders": {0: {At: 1}}}); err != nil {
		t.Fatal(err)
	}

	p := logtest.Sidecar("a").In("g")
	p.Deliver(1, 0, 1, 1).Ack(2, "release", logtest.Accepted)
	id := audittopic.FormatTopicID(cluster.TopicInfo("orders").TopicID)

	log := strings.ReplaceAll(strings.Join(p.Written(), ""), logtest.TopicID("orders"), id)
	for record, want := range map[string]string{"orders/0/0": `"cause":"deleted"`, "orders/0/1": `"state":"released"`} {
		r := clitest.RunWithStdin(log, "explain", record, "-", "--group", "g", "--upstream",
			cluster.ListenAddrs()[0], "-o", "json")
		if !strings.Contains(r.Out, want) {
			t.Errorf("%s: got %+v, want %s", record, r, want)
		}
	}
}

func TestGroupsOfOtherTopicsAreSkipped(t *testing.T) {
	cluster := testkit.Broker(t, kfake.SeedTopics(1, "orders", "clicks"))
	testkit.JoinShareGroups(t, cluster, "orders", "shipping")
	testkit.JoinShareGroups(t, cluster, "clicks", "other-1", "other-2")
	asked := testkit.CountLagRequests(cluster)
	p := logtest.Sidecar("a").In("g")
	p.Deliver(1, 0, 0, 1).Ack(2, "accept", logtest.Accepted)
	log := strings.ReplaceAll(strings.Join(p.Written(), ""), logtest.TopicID("orders"),
		audittopic.FormatTopicID(cluster.TopicInfo("orders").TopicID))

	producer, err := kgo.NewClient(kgo.SeedBrokers(cluster.ListenAddrs()...))
	if err != nil {
		t.Fatal(err)
	}
	defer producer.Close()

	if err := producer.ProduceSync(t.Context(), &kgo.Record{Topic: "orders"}).FirstErr(); err != nil {
		t.Fatal(err)
	}

	r := clitest.RunWithStdin(log, "explain", "orders/0/0", "-", "--upstream", cluster.ListenAddrs()[0])
	if asked("shipping") != 1 || asked("other-") != 0 {
		t.Errorf("asked for %d groups of the topic and %d others, want 1 and 0: %+v",
			asked("shipping"), asked("other-"), r)
	}
}
