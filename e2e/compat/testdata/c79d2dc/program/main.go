// This program uses the names of c79d2dc that are deprecated now, and prints what they do.
package main

import (
	"context"
	"fmt"
	"net"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/audit"
	"github.com/ackproxy/ackproxy/policy/dlq"
	"github.com/ackproxy/ackproxy/policy/dlq/letter"
	"github.com/ackproxy/ackproxy/policy/golden"
	"github.com/ackproxy/ackproxy/proxy"
)

var _ policy.TransactionPolicy = (*dlq.Policy)(nil)

func main() {
	for _, frame := range []string{"\x00\x00\x00\x05\x00\x00\x00\x07\x00", "\x00\x00\x00\x06\x00\x00\x00\x07\x80\x00", "\x00\x00\x00\x01\x00"} {
		header, body, outcome, problem := codec.DecodeResponseHeader([]byte(frame), 1)
		fmt.Println(header.CorrelationID, body, outcome, problem != nil)
	}
	for _, text := range []string{"stdout", "none", "file:a:b", "file:", "stdout:x", "spring"} {
		sink, sinkErr := audit.ParseSink(text)
		profile, profileErr := letter.ParseProfile(text)
		fmt.Println(sink.Type, sink.Path, sinkErr != nil, profile, profileErr != nil)
	}
	c := must(dlq.Parse([]byte(`{"cluster": {"bootstrap": ["k:1"]}, "transactions": "queue", "rules": [{"match": {"group": "a*"}, "topic": "dlq.a"}]}`)))
	fmt.Println(c.Cluster.Bootstrap, c.QueueTransactions, c.SpoolBytes, c.SpoolAge, c.DeliveryLimit, c.Lock, c.Rules[0].Group, c.Rules[0].Topic)
	_, err := (&dlq.Cluster{Bootstrap: []string{"k:1"}, TLS: &dlq.TLS{}}).Options()
	fmt.Println(err)

	chain := must(policy.NewChain(policy.Member{Policy: printer{}}))
	request := golden.Requests()[0].Request
	request.Deliveries = deliveries{}
	decision := chain.Decide(context.Background(), request, nil)
	fmt.Println(decision.Partitions[0].AllWithheld(), request.Deliveries != nil, request.Records != nil)
	observeDelivery(chain)
}

type printer struct{}

func (printer) Name() string          { return "printer" }
func (printer) Traits() policy.Traits { return policy.Traits{Records: true, Transactions: false} }
func (printer) Decide(_ context.Context, r *policy.Request) (policy.Verdict, error) {
	p := r.Partitions[0]
	fmt.Println(p.Acquired[0].DeliveryCount, must(r.Records.Record(p.TopicID, p.Index, 9)).Offset, r.Deliveries)
	return policy.Verdict{Edits: []policy.Edit{{TopicID: p.TopicID, Partition: p.Index, Last: 1 << 60, Action: policy.Withhold}}}, nil
}

type deliveries struct{}

func (deliveries) Record(_ codec.UUID, _ int32, offset int64) (policy.Record, error) {
	return policy.Record{Offset: offset}, nil
}

func (deliveries) Acquired(dst []policy.Acquisition, _ codec.UUID, _ int32, first, last int64) []policy.Acquisition {
	return append(dst, policy.Acquisition{First: first, Last: last, DeliveryCount: 3})
}

type observer struct{}

func (observer) Observe(*policy.Outcome)      {}
func (observer) Delivered(d *policy.Delivery) { fmt.Println("delivered to", d.Group) }

func observeDelivery(chain *policy.Chain) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	broker := must(kfake.NewCluster(kfake.NumBrokers(1), kfake.SeedTopics(1, "orders")))
	broker.SetGroupConfigs("billing", map[string]string{"share.auto.offset.reset": "earliest"})
	free := must(net.Listen("tcp", "127.0.0.1:0"))
	free.Close()
	config := proxy.Defaults()
	config.Bootstrap, config.BrokerPortsBase, config.Upstream = "127.0.0.1:0", free.Addr().(*net.TCPAddr).Port, broker.ListenAddrs()
	config.Policies, config.Observers = chain, []policy.Observer{policy.DeliveryObserver(observer{})}
	server := must(proxy.New(config))
	go server.Serve(ctx)
	client := must(kgo.NewClient(kgo.SeedBrokers(server.Addr()), kgo.ConsumeTopics("orders"), kgo.ShareGroup("billing")))
	must(client.ProduceSync(ctx, &kgo.Record{Topic: "orders"}).First())
	for client.PollFetches(ctx).NumRecords() == 0 && ctx.Err() == nil {
	}
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}
