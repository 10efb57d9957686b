package report

import (
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/clitest"
	"github.com/ackproxy/ackproxy/internal/inspect/findings"
	"github.com/ackproxy/ackproxy/internal/testkit"
)

func TestOnlyBrokers(t *testing.T) {
	cluster := testkit.Broker(t, kfake.SeedTopics(1, "orders"))
	cluster.SetGroupConfigs("billing", map[string]string{"share.auto.offset.reset": "earliest"})
	address := cluster.ListenAddrs()[0]

	member, err := kgo.NewClient(kgo.SeedBrokers(address), kgo.ShareGroup("billing"), kgo.ConsumeTopics("orders"),
		kgo.FetchMaxWait(50*time.Millisecond))
	if err != nil {
		t.Fatal(err)
	}
	defer member.Close()

	if err := member.ProduceSync(t.Context(), &kgo.Record{Topic: "orders"}).FirstErr(); err != nil {
		t.Fatal(err)
	}

	member.PollFetches(t.Context()).EachRecord(func(r *kgo.Record) { r.Ack(kgo.AckAccept) })
	if err := member.FlushAcks(t.Context()); err != nil {
		t.Fatal(err)
	}

	var lagIsNewer atomic.Bool
	for _, key := range []kmsg.Key{kmsg.ListOffsets, kmsg.DescribeShareGroupOffsets} {
		cluster.ControlKey(key.Int16(), func(request kmsg.Request) (kmsg.Response, error, bool) {
			if list, isList := request.(*kmsg.ListOffsetsRequest); !isList ||
				list.Topics[0].Partitions[0].Timestamp == -1 {
				lagIsNewer.Store(!isList)
			}
			return nil, nil, false
		})
	}

	d, kinds := parse(t, clitest.RunWithStdin("", "report", "-o", "json", "--upstream", address))
	if !lagIsNewer.Load() {
		t.Error("the lag is older than the end of the partition, so new records would seem to be settled")
	}

	old := write(t, "audit.jsonl", healthy().String())
	if d, _ := parse(t, clitest.RunWithStdin("", "report", "-o", "json", "--upstream", address,
		old)); !slices.ContainsFunc(d.Topics, func(t findings.Topic) bool { return t.Lag != nil }) {
		t.Errorf("the brokers were not asked about a log that has long been silent: %+v", d.Topics)
	}
	if kinds != "" || len(d.Topics) != 1 || d.Checks[findings.KeepsUp] != findings.OK ||
		d.Checks[findings.Accounted] != findings.NotChecked {
		t.Errorf("got %+v, want no findings, 1 topic, KeepsUp ok and Accounted not checked", d)
	}
	if r := clitest.RunWithStdin("", "report", "--upstream", address, "--group",
		"billing"); !regexp.MustCompile(`arrived in the topic( +0)+ +1\b`).MatchString(r.Out) {
		t.Errorf("got %+v, want 1 arrival in the timeline", r)
	}

	if r := clitest.RunWithStdin("", "report", "--upstream", address, "--group", "biling"); !strings.Contains(r.Out,
		"no such share group") {
		t.Errorf("mistyped group: got %+v, want no such share group", r)
	}
	if r := clitest.RunWithStdin("", "report", "--upstream", testkit.UnusedAddress(t)); r.Status != cli.StatusNo ||
		r.Out != "" {
		t.Errorf("without brokers: got %+v, want a failure without output", r)
	}
}

func TestUnseenRecordsAreListed(t *testing.T) {
	l := healthy()
	l.Member("pod-a").Deliver(600, 1010, 1019, 1).Ack(601, "accept")
	l.Member("pod-b").Deliver(602, 1020, 1029, 1).Ack(603, "accept")
	l.Control("pod-b", 620, `"kind":"digest"`) // the missing event is overdue
	d, kinds := parse(t, clitest.RunWithStdin("", "report", "-o", "json", write(t, "audit.jsonl", l.String())))
	if kinds != "unseen" {
		t.Fatalf("findings: got %q, want unseen", kinds)
	}
	r := clitest.RunWithStdin("", append(strings.Fields(d.Findings[0].Next)[1:], "-o", "json")...)
	if !strings.Contains(r.Out, `"first":1000,"last":1009,"cause":"not_logged"`) {
		t.Errorf("got %+v, want offsets 1000 to 1009 as not_logged", r)
	}
}

func TestGroupsOfOtherTeams(t *testing.T) {
	cluster := testkit.Broker(t, kfake.SeedTopics(1, "orders", "audit", "audit.index"))
	testkit.JoinShareGroups(t, cluster, "orders", "stopped", "other-1", "other-2")
	asked := testkit.CountLagRequests(cluster)

	producer, err := kgo.NewClient(kgo.SeedBrokers(cluster.ListenAddrs()...))
	if err != nil {
		t.Fatal(err)
	}
	defer producer.Close()

	const heartbeat = `{"v":1,"kind":"heartbeat","stream":"pod/1","groups":["stopped"],"stopped":true}`
	yesterday := &kgo.Record{Topic: "audit.index", Value: []byte(heartbeat), Timestamp: time.Now().Add(-24 * time.Hour)}
	if err := producer.ProduceSync(t.Context(), yesterday).FirstErr(); err != nil {
		t.Fatal(err)
	}

	from := "--from=kafka://" + cluster.ListenAddrs()[0] + "/audit"
	r := clitest.RunWithStdin("", "report", from)
	if asked("stopped") != 1 || asked("other-") != 0 || !strings.Contains(r.Out, "Not checked: 2 share groups") {
		t.Errorf("asked for %d stopped and %d other groups, want 1 and 0, and a line about the others: %+v",
			asked("stopped"), asked("other-"), r)
	}

	clitest.RunWithStdin("", "report", from, "-o", "json")
	if asked("other-") != 2 {
		t.Errorf("JSON has asked for %d other groups, want both", asked("other-"))
	}
}
