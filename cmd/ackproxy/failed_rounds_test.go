package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/clitest"
	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/policy/dlq"
	"github.com/ackproxy/ackproxy/policy/dlq/redrive"
)

func TestAuditLogMarksFailedRounds(t *testing.T) {
	broker := clitest.Cluster(t, kfake.SeedTopics(1, "orders"))
	log := filepath.Join(t.TempDir(), "audit.jsonl")
	const retry = `{"retry": {"to": "source", "rounds": 2, "backoff": "1s", "after": ["reject"], "scheduler": false}}`
	config := clitest.ConfigFile(t, fmt.Sprintf(`upstream: {bootstrap: [%q]}
state: {dir: %q}
audit: {sinks: [{type: file, path: %q}]}
policies: [{name: dlq, builtin: dlq, config: %s}]`, broker, t.TempDir(), log, retry))
	p := clitest.Start(t, "-c", config)

	parsed, err := dlq.ParseWithUpstream([]byte(retry), &dlq.Upstream{Bootstrap: []string{broker}})
	if err != nil {
		t.Fatal(err)
	}
	options, err := parsed.SchedulerOptions()
	if err != nil {
		t.Fatal(err)
	}
	client, err := kgo.NewClient(kgo.SeedBrokers(p.Address), kgo.ShareGroup("billing"), kgo.ConsumeTopics("orders"),
		kgo.DefaultProduceTopic("orders"), kgo.FetchMaxWait(50*time.Millisecond))
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()

	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel()
	wg.Go(func() { _ = redrive.RunScheduler(ctx, options) })

	// A new group skips the records from before its start, so the bad job follows the first delivery.
	produceBadJob := sync.OnceFunc(func() { client.ProduceSync(ctx, &kgo.Record{Value: []byte("bad")}) })
	wg.Go(func() {
		for ctx.Err() == nil {
			client.ProduceSync(ctx, &kgo.Record{})
			poll, stop := context.WithTimeout(ctx, 100*time.Millisecond)
			for _, record := range client.PollFetches(poll).Records() {
				produceBadJob()
				if string(record.Value) == "bad" {
					record.Ack(kgo.AckReject)
				}
			}
			stop()
		}
	})

	var events []byte
	testkit.Eventually(t, "the audit log has three dead letters", func() bool {
		events, _ = os.ReadFile(log)
		return strings.Count(string(events), `"state":"produced"`) == 3
	})
	if got := strings.Count(string(events), `"payload":"full","failed_round":true`); got != 2 {
		t.Errorf("got %d failed rounds, want 2: all but the job's first failure", got)
	}
	r := clitest.InProcess(t, "report", log)
	if !strings.Contains(r.Out, "New dead letters: 3, 2 of them from retries") {
		t.Errorf("got the report %+v, want two failed rounds", r)
	}
}
