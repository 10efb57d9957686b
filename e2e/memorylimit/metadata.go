package main

import (
	"context"
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/e2e/gateway"
	"github.com/ackproxy/ackproxy/internal/testkit"
)

// runMetadata sends Metadata responses of 9 MiB through a sidecar with a limit of 64 MiB. The broker is a mock, because Kafka would
// need 216,000 partitions.
func runMetadata(ctx context.Context, program, dir string) (err error) {
	const topics, requests = 9000, 30
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	container, err := newCgroup(*parent, 64<<20)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, container.remove()) }()
	cluster, err := testkit.NewBroker()
	if err != nil {
		return err
	}
	defer cluster.Close()
	cluster.ControlKey(kmsg.Metadata.Int16(), func(request kmsg.Request) (kmsg.Response, error, bool) {
		cluster.KeepControl()
		asksForAll := request.(*kmsg.MetadataRequest).Topics == nil
		return &kmsg.MetadataResponse{Version: request.GetVersion(), Topics: testkit.MetadataTopics(topics)}, nil, asksForAll
	})
	script, err := container.wrap(program, dir)
	if err != nil {
		return err
	}
	proxy, err := gateway.Start(ctx, gateway.Options{Upstream: cluster.ListenAddrs()[0], Brokers: 1, Dir: dir, Program: script})
	if err != nil {
		return err
	}
	defer proxy.Kill()
	client, err := kgo.NewClient(kgo.SeedBrokers(proxy.Bootstrap()))
	if err != nil {
		return err
	}
	defer client.Close()

	var peak int64
	for range requests {
		response, err := kmsg.NewPtrMetadataRequest().RequestWith(ctx, client.SeedBrokers()[0])
		if err != nil {
			kills, _ := container.kills()
			return fmt.Errorf("oom_kills=%d: %w", kills, err)
		}
		if len(response.Topics) != topics {
			return fmt.Errorf("the response has %d topics, want %d", len(response.Topics), topics)
		}
		used, err := container.anonymous()
		if err != nil {
			return err
		}
		peak = max(peak, used)
	}
	fmt.Printf("limit=64MiB scenario=metadata responses=%d peak_anon=%dMiB\n", requests, peak>>20)
	return proxy.Stop()
}
