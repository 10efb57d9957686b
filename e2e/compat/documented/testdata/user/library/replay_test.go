package library_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/audit"
	"github.com/ackproxy/ackproxy/policy/dlq"
	"github.com/ackproxy/ackproxy/policy/dlq/letter"
	"github.com/ackproxy/ackproxy/policy/dlq/redrive"
	"github.com/ackproxy/ackproxy/policy/endpoints"
	"github.com/ackproxy/ackproxy/proxy"
)

// This example does what docs/library.md describes without an example. Its helpers come from proxy/example_test.go.
func Example_readAndReplay() {
	ctx, cancel := context.WithTimeout(context.Background(), 3*time.Minute)
	defer cancel()
	broker, config := startBroker()
	defer broker.Close()
	stateDir := must(os.MkdirTemp("", "ackproxy"))
	defer os.RemoveAll(stateDir)

	auditor := must(audit.New(audit.Config{Sinks: []audit.Sink{{Type: audit.Writer, W: new(bytes.Buffer)}}}))
	deadLetters := must(dlq.New(ctx, "dlq", []byte(`{}`), dlq.Deps{
		Upstream:     &dlq.Upstream{Bootstrap: config.Upstream},
		StateDir:     stateDir,
		DeadLettered: auditor.DeadLettered,
	}))
	addresses := must(endpoints.New("addresses", []byte(`{"rules": [{"advertise": "127.0.0.1"}]}`)))

	config.Policies = must(policy.NewChain(policy.Member{Policy: deadLetters, OnFailure: policy.FailRespond}))
	config.Observers = []policy.Observer{auditor, deadLetters}
	config.Endpoints = []policy.EndpointMember{{Policy: addresses}}
	server := must(proxy.New(config))
	go server.Serve(ctx)
	err := acknowledgeOneRecord(ctx, server.Addr(), kgo.AckReject)
	if err := errors.Join(err, server.Shutdown(ctx), deadLetters.Close(), auditor.Close(ctx)); err != nil {
		log.Fatal(err)
	}

	reader := must(kgo.NewClient(kgo.SeedBrokers(config.Upstream...), kgo.ConsumeTopics("dlq.orders")))
	defer reader.Close()
	var headers []policy.RecordHeader
	for _, h := range reader.PollRecords(ctx, 1).Records()[0].Headers {
		headers = append(headers, policy.RecordHeader{Key: h.Key, Value: h.Value})
	}
	info, isDeadLetter := letter.Read(headers)
	fmt.Println(isDeadLetter, info.Group, info.Topic, info.Partition, info.Offset)

	options := redrive.Options{Client: []kgo.Opt{kgo.SeedBrokers(config.Upstream...)}, Topic: "dlq.orders"}
	result := must(redrive.Run(ctx, options))
	fmt.Println("replayed:", result.Redriven)
	// Output:
	// true billing orders 0 0
	// replayed: 1
}
