package proxy_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/audit"
	"github.com/ackproxy/ackproxy/policy/audit/event"
	"github.com/ackproxy/ackproxy/policy/chaos"
	"github.com/ackproxy/ackproxy/policy/dlq"
	"github.com/ackproxy/ackproxy/proxy"
)

// noRetries rejects each released record, and counts the Rejects that the broker applies.
type noRetries struct{ rejected atomic.Int64 }

func (*noRetries) Name() string          { return "no-retries" }
func (*noRetries) Traits() policy.Traits { return policy.Traits{} }

func (*noRetries) Decide(_ context.Context, r *policy.Request) (v policy.Verdict, err error) {
	for ack := range r.Acks() {
		if ack.Type == policy.Release {
			v.Edits = append(v.Edits, ack.Change(policy.Reject, "no retries"))
		}
	}
	return v, nil
}

func (p *noRetries) Observe(o *policy.Outcome) {
	for ack := range o.Applied() {
		if ack.Type == policy.Reject {
			p.rejected.Add(1)
		}
	}
}

// This example embeds the proxy with a policy and an audit log.
func Example_embed() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	broker, config := startBroker()
	defer broker.Close()

	var auditLog bytes.Buffer
	auditor := must(audit.New(audit.Config{Sinks: []audit.Sink{{Type: audit.Writer, W: &auditLog}}}))

	mine := new(noRetries)
	config.Policies = must(policy.NewChain(policy.Member{Policy: mine}))
	config.Observers = []policy.Observer{auditor}
	server := must(proxy.New(config))
	go server.Serve(ctx)

	err := acknowledgeOneRecord(ctx, server.Addr(), kgo.AckRelease)
	if err := errors.Join(err, server.Shutdown(ctx), auditor.Close(ctx)); err != nil {
		log.Fatal(err)
	}

	for line := range bytes.Lines(auditLog.Bytes()) {
		if e := must(event.Parse(line)); e.Type == event.TypeAck {
			fmt.Println(e.Target.Topic, e.Ack.Asked[0].Type, e.Policy[0].Name, e.Verdict.State)
		}
	}
	fmt.Println("rejected:", mine.rejected.Load())
	// Output:
	// orders release no-retries accepted
	// rejected: 1
}

// This example embeds the proxy with dead letters.
func Example_deadLetters() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	broker, config := startBroker()
	defer broker.Close()
	stateDir := must(os.MkdirTemp("", "ackproxy")) // a real program keeps its spool on a durable disk
	defer os.RemoveAll(stateDir)

	deadLetters := must(dlq.New(ctx, "dlq", []byte(`{"topic": "dlq.{topic}"}`), dlq.Deps{
		Upstream: &dlq.Upstream{Bootstrap: config.Upstream},
		StateDir: stateDir,
		Notify:   func(message string) { log.Print(message) },
	}))
	defer deadLetters.Close()

	config.Policies = must(policy.NewChain(policy.Member{Policy: deadLetters}, policy.Member{Policy: new(noRetries)}))
	server := must(proxy.New(config))
	go server.Serve(ctx)
	defer server.Shutdown(ctx)

	if err := acknowledgeOneRecord(ctx, server.Addr(), kgo.AckRelease); err != nil {
		log.Fatal(err)
	}

	reader := must(kgo.NewClient(kgo.SeedBrokers(config.Upstream...), kgo.ConsumeTopics("dlq.orders")))
	defer reader.Close()
	fmt.Println("dead letters:", reader.PollRecords(ctx, 1).NumRecords())
	// Output: dead letters: 1
}

// This example injects an error code, as a Go test of a consumer would.
func Example_injectError() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	broker, config := startBroker()
	defer broker.Close()

	config.Policies = must(policy.NewChain()) // Invite needs a chain, even an empty one
	config.DrainTimeout = time.Millisecond    // the record stays locked, and no test waits for that
	server := must(proxy.New(config))
	go server.Serve(ctx)
	defer server.Shutdown(ctx)

	const faults = "rules: [{name: refuse, match: {group: billing, type: accept}, do: {error: INVALID_RECORD_STATE}}]"
	scenario := must(chaos.Parse([]byte(faults)))
	injector := chaos.New(scenario, chaos.Options{TopicName: server.TopicName})
	stopInjecting := must(config.Policies.Invite(policy.Member{Policy: injector}))
	defer stopInjecting()

	err := acknowledgeOneRecord(ctx, server.Addr(), kgo.AckAccept)
	fmt.Println(errors.Is(err, kerr.InvalidRecordState))
	// Output: true
}

// acknowledgeOneRecord produces a record, consumes it in the share group billing, and returns the broker's result.
func acknowledgeOneRecord(ctx context.Context, bootstrap string, status kgo.AckStatus) error {
	results := make(chan error, 10)
	client := must(kgo.NewClient(kgo.SeedBrokers(bootstrap), kgo.ShareGroup("billing"), kgo.ConsumeTopics("orders"),
		kgo.FetchMaxWait(100*time.Millisecond),
		kgo.ShareAckCallback(func(_ *kgo.Client, all kgo.ShareAckResults) { results <- all.Error() })))
	defer client.Close()

	must(client.ProduceSync(ctx, &kgo.Record{Topic: "orders"}).First())
	fetches := client.PollRecords(ctx, 1)
	if err := fetches.Err(); err != nil {
		return err
	}
	fetches.Records()[0].Ack(status)
	if err := client.FlushAcks(ctx); err != nil {
		return err
	}
	return <-results
}

// startBroker returns a broker in this process, and the configuration of a proxy for it, with free ports.
func startBroker() (*kfake.Cluster, proxy.Config) {
	broker := must(kfake.NewCluster(kfake.NumBrokers(1), kfake.SeedTopics(1, "orders", "dlq.orders")))
	broker.SetGroupConfigs("billing", map[string]string{"share.auto.offset.reset": "earliest"})

	config := proxy.Defaults()
	config.Upstream = broker.ListenAddrs()
	config.Bootstrap = "127.0.0.1:0"
	config.BrokerPortsBase = 0
	config.StateDir = ""
	return broker, config
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}
