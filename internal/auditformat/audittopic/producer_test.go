package audittopic

import (
	"context"
	"encoding/json"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/internal/testkit"
)

func TestIndexRepeatsTheStatusOfAnIdleProxy(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), testkit.Patience)
	defer cancel()

	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}

	line := func(stream, rest string) string {
		return `{"v":1,"type":"audit.control","id":"01","stream":{"id":"` + stream +
			`","seq":2},"control":{"kind":"status"}` + rest + "}"
	}

	own, earlier, recovered := line("a/2", ""), line("a/1", ""), line("a/2", `,"recovered_from":"a/1"`)
	seeds := kgo.SeedBrokers(testkit.Broker(t, kfake.SeedTopics(3, "audit", "audit.index")).ListenAddrs()...)
	p := &Producer{Topics: Topics{Name: "audit"}, Options: []kgo.Opt{seeds}, Stream: "a/2", OnError: func(err error) {
		t.Log(err)
	}}
	defer p.Close()

	check(p.Send(ctx, []byte(own+"\n"+earlier+"\n"+recovered+"\n")))
	p.statusCopiedAt = p.statusCopiedAt.Add(StatusEvery) // however slow the machine is
	check(p.Heartbeat(ctx, false))
	p.statusCopiedAt = p.statusCopiedAt.Add(-2 * StatusEvery)
	check(p.Heartbeat(ctx, false))

	reader, err := kgo.NewClient(seeds,
		kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{"audit.index": {1: kgo.NewOffset().AtStart()}}))
	check(err)
	defer reader.Close()

	want := []string{own, earlier, recovered, "", own, ""} // a heartbeat has no line
	var got []string
	for len(got) < len(want) && ctx.Err() == nil {
		for _, r := range reader.PollFetches(ctx).Records() {
			var e Entry
			check(json.Unmarshal(r.Value, &e))
			got = append(got, string(e.Line))
		}
	}

	if !slices.Equal(got, want) {
		t.Errorf("the index has %q, want %q", got, want)
	}
}
