package kafkalog

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/internal/auditformat/audittopic"
	"github.com/ackproxy/ackproxy/internal/inspect/source"
	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/internal/testkit/logtest"
)

type rig struct {
	*testing.T
	ctx      context.Context
	cluster  *kfake.Cluster
	topic    *Topic
	producer *audittopic.Producer
	proxy    logtest.Proxy
}

func newRig(t *testing.T, options ...kfake.Opt) *rig {
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	t.Cleanup(cancel)
	r := &rig{T: t, ctx: ctx, proxy: logtest.Proxy{Name: "pod-a", Group: "billing", Topic: "orders"}}
	c := testkit.Broker(t, append(options, kfake.NumBrokers(3))...)
	r.cluster = c
	seeds := []kgo.Opt{kgo.SeedBrokers(c.ListenAddrs()...), kgo.MetadataMinAge(10 * time.Millisecond)}
	var err error
	r.topic, err = Open("audit", append(seeds, kgo.RecordPartitioner(kgo.ManualPartitioner())))
	r.check(err)
	r.producer = &audittopic.Producer{
		Topics:  audittopic.Topics{Name: "audit", Partitions: 1},
		Options: seeds,
		Stream:  r.proxy.Stream(),
		OnError: func(err error) { t.Log(err) },
	}

	t.Cleanup(r.topic.Close)
	t.Cleanup(r.producer.Close)
	return r
}

func (r *rig) check(err error) {
	if r.Helper(); err != nil {
		r.Fatal(err)
	}
}

func (r *rig) send(lines []byte) { r.check(r.producer.Send(r.ctx, lines)) }

// put writes records as another program would, a while ago.
func (r *rig) put(topic string, partition int32, ago time.Duration, lines string) {
	for line := range strings.Lines(lines) {
		r.check(r.topic.client.ProduceSync(r.ctx, &kgo.Record{
			Topic:     topic,
			Partition: partition,
			Value:     []byte(line),
			Timestamp: time.Now().Add(-ago),
		}).FirstErr())
	}
}

func (r *rig) find(topic string, offset int64, lines int) *Found {
	r.Helper()
	found, err := r.topic.Find(r.ctx, source.Record{Topic: topic, Offset: offset})
	if r.check(err); len(found.Lines) != lines {
		r.Fatalf("%d lines, want %d; %q", len(found.Lines), lines, found.Notes)
	}
	return found
}

func TestFindIsCompleteWithoutAScan(t *testing.T) {
	r := newRig(t)
	traffic := func(from int64) {
		var lines []byte
		for offset := from; offset < from+4000; offset++ {
			lines = r.proxy.Settle(lines, offset, offset, 1, "accept")
		}
		r.send(lines)
	}

	lagging := logtest.Proxy{Name: "pod-b", Group: "reports", Topic: "orders", Unnamed: true}
	late := logtest.Proxy{Name: "pod-c", Group: "billing", Topic: "orders", Now: time.Now().Add(-time.Hour)}
	other := logtest.Proxy{Name: "pod-d", Group: "billing", Topic: "refunds", Unnamed: true}
	traffic(0)
	r.send(other.Settle(lagging.Settle(nil, 0, 9, 1, "accept"), 0, 9, 1, "accept"))
	traffic(4000)
	_, err := kadm.NewClient(r.topic.client).CreatePartitions(r.ctx, 4, "audit", "audit.index")
	r.check(err)
	r.producer.Close()
	again := r.proxy.Settle(late.Settle(nil, 7, 7, 2, "release"), 0, 9, 1, "accept") // the group was reset
	r.send(again)
	r.send(again)

	if found := r.find("orders", 7, 8); r.topic.Done.Load() > 4000 || len(found.Notes) > 0 {
		t.Errorf("read %d of 16000 records with the notes %q, want at most 4000 and no notes",
			r.topic.Done.Load(), found.Notes)
	}
	r.find(r.proxy.TopicID(), 7, 8)
}

// A proxy serves a group even if it never knew the topic's name, and has no line about the record.
func TestStreamsOfUnnamedLines(t *testing.T) {
	r := newRig(t)
	restarted := logtest.Proxy{Name: "pod-b", Group: "reports", Topic: "orders", Unnamed: true}
	r.send(r.proxy.Settle(nil, 0, 9, 1, "accept"))
	r.send(restarted.Settle(nil, 100, 109, 1, "accept"))
	r.check(r.producer.Heartbeat(r.ctx, true))
	if found := r.find("orders", 7, 2); len(found.GroupStreams["reports"]) != 1 {
		t.Errorf("streams by group: got %v, want one for reports", found.GroupStreams)
	}
}

func TestLinesFromBeforeTheIndex(t *testing.T) {
	r := newRig(t, kfake.SeedTopics(1, "audit"))
	r.put("audit", 0, time.Minute, string(r.proxy.Settle(nil, 7, 7, 1, "release")))
	if found := r.find("orders", 7, 2); !strings.Contains(fmt.Sprint(found.Notes), "all of it was read") {
		t.Errorf("notes: got %q, want \"all of it was read\"", found.Notes)
	}
	r.send(r.proxy.Settle(nil, 7, 7, 2, "accept"))
	r.find("orders", 7, 4)
}

func TestOddRecordsStopNoReader(t *testing.T) {
	r := newRig(t)
	lines := r.proxy.Settle(nil, 7, 7, 1, "release")
	r.send(lines)
	r.put("audit", 0, 0,
		"\n\xff\x00\n{\"v\":2,\"type\":\"x\"}\n"+strings.Replace(string(lines), "release", "reject", 1))

	want := Skipped{2, 1, 1, `line 2 of "pod-a/0a1b2c3d" at audit/0/6`}.Notes()
	if found := r.find("orders", 7, 2); fmt.Sprint(found.Notes) != fmt.Sprint(want) {
		t.Errorf("notes: got %q, want %q", found.Notes, want)
	}

	var warned []string
	source := r.topic.Follow(r.ctx, FollowOptions{Backlog: 100, Warn: func(text string) {
		warned = append(warned, text)
	}})
	later, got := r.proxy.Settle(nil, 7, 7, 2, "accept"), []byte(nil)

	for !bytes.HasSuffix(got, later) {
		b, err := source.Next()
		r.check(err)
		got = append(got, b.Lines...)
		r.send(later)
	}

	if source.Close(); string(got) != string(lines)+string(later) || fmt.Sprint(warned) != fmt.Sprint(want) {
		t.Errorf("follower: got the warnings %q and\n%s\nwant %q and\n%s%s", warned, got, want, lines, later)
	}
}

func TestSilentProxies(t *testing.T) {
	r := newRig(t, kfake.SeedTopics(3, "audit", "audit.index"))
	beat := func(ago time.Duration, name, more string) {
		r.put("audit.index", 1, ago, `{"v":1,"kind":"heartbeat","stream":"`+name+`/1"`+more+`}`)
	}
	beat(time.Hour, "died-long-before", "")
	beat(time.Minute, "died", "")
	beat(time.Minute, "stopped", `,"stopped":true`)
	beat(time.Minute, "alive", "")
	r.put("audit", 0, time.Minute, string(r.proxy.Settle(nil, 7, 7, 1, "release")))
	beat(-time.Minute, "alive", "") // the asker's clock is behind

	if found := r.find("orders", 7, 2); len(found.Silent) != 1 || found.Silent[0].Stream != "died/1" {
		t.Errorf("silent proxies: got %v, want only died/1", found.Silent)
	}
}

// A member of the record's group may have moved to it after its last heartbeat.
func TestSilentReplicaMayHaveHadTheRecord(t *testing.T) {
	r := newRig(t, kfake.SeedTopics(3, "audit", "audit.index"))
	beat := func(ago time.Duration, name, groups string) {
		r.put("audit.index", 1, ago, `{"v":1,"kind":"heartbeat","stream":"`+name+`/1","groups":[`+groups+`]}`)
	}
	beat(time.Minute, "replica", `"mail"`)
	beat(time.Minute, "stranger", `"payouts"`)
	r.put("audit", 0, time.Minute, string(r.proxy.Settle(nil, 7, 7, 1, "release")))
	beat(0, "alive", `"mail","`+r.proxy.Group+`"`)
	found, err := r.topic.Find(r.ctx, source.Record{Topic: "orders", Offset: 7}, r.proxy.Group)
	r.check(err)

	if len(found.Silent) != 1 || found.Silent[0].Stream != "replica/1" {
		t.Errorf("the silent runs are %v, want only replica/1", found.Silent)
	}
}

func TestSilentRunHasTheGroupsThatALargeReplicaOnlyStates(t *testing.T) {
	r := newRig(t, kfake.SeedTopics(3, "audit", "audit.index"))
	r.put("audit.index", 1, 10*time.Minute, `{"v":1,"kind":"heartbeat","stream":"gateway-0/1","groups":["mail"]}`)
	r.put("audit.index", 1, 0,
		`{"v":1,"kind":"status","stream":"gateway-1/1","line":{"v":1,"type":"audit.control","id":"01",`+
			`"stream":{"id":"gateway-1/1","seq":2},"time":{"event":"2026-01-15T09:00:00.000000Z"},"control":{"kind":"status","status":{"groups":[{"name":"billing"}]}}}}`)
	r.put("audit.index", 1, 0, `{"v":1,"kind":"heartbeat","stream":"gateway-1/1"}`)
	read, err := r.topic.Lines(r.ctx, time.Now().Add(-time.Hour), time.Time{}, func([]byte) {})
	r.check(err)
	if want := []string{"billing", "mail"}; len(read.Silent) != 1 || !slices.Equal(read.Silent[0].Groups, want) {
		t.Errorf("the silent runs are %v, want gateway-0/1 with the groups %q", read.Silent, want)
	}
}

func TestLinesNameKilledRuns(t *testing.T) {
	r := newRig(t, kfake.SeedTopics(3, "audit", "audit.index"))
	r.put("audit.index", 1, 3*time.Minute, `{"v":1,"kind":"heartbeat","stream":"pod-a/1"}`)
	r.put("audit.index", 1, time.Minute, `{"v":1,"kind":"heartbeat","stream":"pod-a/2","replaces":"pod-a/1"}`)
	r.put("audit.index", 1, 0, `{"v":1,"kind":"heartbeat","stream":"pod-a/2","replaces":"pod-a/1"}`)
	read, err := r.topic.Lines(r.ctx, time.Now().Add(-time.Hour), time.Time{}, func([]byte) {})
	r.check(err)
	if len(read.Killed) != 1 || read.Killed[0].Stream != "pod-a/1" ||
		read.Killed[0].Replaced.Sub(read.Killed[0].Heard).Round(time.Minute) != 2*time.Minute {
		t.Errorf("got %+v, want pod-a/1, replaced two minutes after its last heartbeat", read.Killed)
	}
}

func TestNeighboursRefuteALimit(t *testing.T) {
	r := newRig(t)
	r.send(r.proxy.Settle(r.proxy.Settle(nil, 6, 6, 8, "accept"), 7, 7, 5, "release"))
	if found := r.find("orders", 7, 2); fmt.Sprint(found.HighestCounts) != "map[billing:8]" {
		t.Errorf("highest delivery counts: got %v, want map[billing:8]", found.HighestCounts)
	}
}
