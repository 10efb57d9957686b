package run

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/clitest"
	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/policy/dlq/redrive"
)

const scheduledTopic = "ackproxy-scheduled.dlq.orders"

// failFirstJob starts a member that releases the record at offset 0 whenever it comes. The channel gets its copies.
func failFirstJob(t *testing.T, address string) (copies <-chan *kgo.Record) {
	member, err := kgo.NewClient(kgo.SeedBrokers(address), kgo.ConsumeTopics("orders"), kgo.ShareGroup("billing"),
		kgo.FetchMaxWait(50*time.Millisecond), kgo.WithContext(t.Context()))
	if err == nil {
		t.Cleanup(member.Close)
		err = member.ProduceSync(t.Context(), &kgo.Record{Topic: "orders", Value: []byte("job")}).FirstErr()
	}
	if err != nil {
		t.Fatal(err)
	}

	accepted := make(chan *kgo.Record, 10)
	go func(ctx context.Context) {
		for ctx.Err() == nil {
			for _, r := range member.PollFetches(ctx).Records() {
				if r.Offset == 0 {
					r.Ack(kgo.AckRelease)
					continue
				}
				r.Ack(kgo.AckAccept)
				accepted <- r
			}
		}
	}(t.Context())
	return accepted
}

func (r *defaultsRig) awaitScheduledJob() {
	testkit.Eventually(r.t, "a scheduled job", func() bool {
		partition := r.broker.PartitionInfo(scheduledTopic, 0)
		return partition != nil && partition.HighWatermark > 0
	})
}

func wantCopy(t *testing.T, copies <-chan *kgo.Record) {
	t.Helper()
	select {
	case r := <-copies:
		if string(r.Value) != "job" {
			t.Errorf("got a copy with the value %q, want job", r.Value)
		}
	case <-time.After(clitest.Timeout):
		t.Fatal("got no copy of the failed job, want one")
	}
}

func TestProxyRunsTheScheduler(t *testing.T) {
	inBothForms(t, func(t *testing.T, as form) {
		r := newDefaultsRig(t)
		r.start(as, "retry: {to: source, backoff: 1s}", "")
		wantCopy(t, failFirstJob(t, r.Address))

		r.Signal(syscall.SIGTERM)
		if status := r.Wait(); status != 0 || r.countLetters() != 0 {
			t.Errorf("got the exit code %d and %d letters in the DLQ topic, want neither", status, r.countLetters())
		}
	})
}

func TestProxyRunsNoSchedulerUnlessAsked(t *testing.T) {
	t.Parallel()
	for _, config := range []string{"", "retry: {to: source, backoff: 1s, scheduler: false}"} {
		r := newDefaultsRig(t)
		r.start(asBuiltin, config, "")
		failFirstJob(t, r.Address)
		if config == "" {
			r.awaitLetter()
		} else {
			r.awaitScheduledJob()
		}

		// Creating the history is the first step of a scheduler.
		if r.broker.TopicInfo(redrive.HistoryTopic) != nil {
			t.Errorf("%q: got the topic %s, want no scheduler", config, redrive.HistoryTopic)
		}
	}
}

func TestSchedulerWaitsForAPausedGroup(t *testing.T) {
	t.Parallel()
	r := newDefaultsRig(t)
	rules := filepath.Join(t.TempDir(), "rules.yaml")
	writeRules := func(text string) {
		if err := os.WriteFile(rules, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}

	// The first proxy only schedules the job, and keeps its member.
	r.start(asBuiltin, "retry: {to: source, backoff: 1s, scheduler: false}", "")
	copies := failFirstJob(t, r.Address)
	r.awaitScheduledJob()

	writeRules("rules: [{name: stop, match: {type: fetch, group: billing}, do: {pause: true}}]")
	file := clitest.ConfigFile(t, fmt.Sprintf("rules: %q\n"+
		"policies: [{name: dlq, builtin: dlq, config: {retry: {to: source, backoff: 1s}}}]", rules))
	pausing := clitest.Start(t, "-c", file, "--upstream", r.broker.ListenAddrs()[0], "--state", t.TempDir(), "--audit", "none")
	pausing.AwaitLogLine("message", "paused")
	if end := r.broker.PartitionInfo("orders", 0).HighWatermark; end != 1 {
		t.Errorf("got %d records during the pause, want no copy", end)
	}

	writeRules("rules: []")
	wantCopy(t, copies)
}

func TestSilentBrokersDoNotKeepTheSchedulerFromStopping(t *testing.T) {
	t.Parallel()
	r := newDefaultsRig(t)
	r.start(asBuiltin, "retry: {to: source}", "")
	r.AwaitLogLine("message", "this scheduler sends the retries")

	r.broker.Control(func(req kmsg.Request) (kmsg.Response, error, bool) {
		r.broker.KeepControl()
		return nil, nil, slices.Contains([]kmsg.Key{kmsg.LeaveGroup, kmsg.Heartbeat, kmsg.Fetch, kmsg.Metadata}, kmsg.Key(req.Key()))
	})
	r.Signal(syscall.SIGTERM)
	if status := r.Wait(); status != 0 {
		t.Errorf("got the exit code %d, want 0", status)
	}
}
