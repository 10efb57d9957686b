package tryout

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strconv"
	"time"

	"github.com/rs/zerolog"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/app"
	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/chaos"
	"github.com/ackproxy/ackproxy/proxy"
)

// stage has everything for a test: brokers with records, and the proxy that injects faults.
type stage struct {
	cluster *kfake.Cluster // nil with --upstream
	admin   *kadm.Client   // connects directly to the brokers
	faults  *chaos.Policy
	app     *app.App
	server  *proxy.Server
	served  <-chan error
	limit   int             // the group's delivery limit; 0 if the brokers do not tell
	ends    map[int32]int64 // end offset of each partition with records
}

// newStage starts all parts and produces the records. Audit lines go to lines. The caller must close the stage, even
// after an error.
func newStage(ctx context.Context, o Options, b *book, lines io.Writer) (*stage, error) {
	s, upstream := &stage{ends: map[int32]int64{}}, o.Upstream
	if len(upstream) == 0 {
		var err error
		if s.cluster, err = kfake.NewCluster(kfake.NumBrokers(1), kfake.ListenFn(listen), kfake.BrokerConfigs(map[string]string{
			"group.share.heartbeat.interval.ms":   "1000",
			"group.share.record.lock.duration.ms": strconv.FormatInt(o.Scenario.Traffic.Lock.Milliseconds(), 10),
			"share.record.lock.sweep.interval.ms": "100",
		})); err != nil {
			return s, fmt.Errorf("embedded broker: %w", err)
		}
		upstream = s.cluster.ListenAddrs()
	}
	cl, err := kgo.NewClient(kgo.SeedBrokers(upstream...), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ClientID("ackproxy-chaos"))
	if err != nil {
		return s, err
	}
	s.admin = kadm.NewClient(cl)
	if err := s.fill(ctx, cl, &o.Scenario.Traffic, b); err != nil {
		return s, err
	}
	s.limit = deliveryLimit(ctx, cl, o.Scenario.Traffic.Group)
	return s, s.serve(ctx, o, upstream, b, lines)
}

// fill creates the topic and the records, and makes the group start with the first record.
func (s *stage) fill(ctx context.Context, cl *kgo.Client, t *chaos.Traffic, b *book) error {
	made, err := s.admin.CreateTopic(ctx, int32(t.Partitions), -1, nil, t.Topic)
	if err = errors.Join(err, made.Err); err != nil {
		if errors.Is(err, kerr.TopicAlreadyExists) {
			return fmt.Errorf("the topic %s already exists, and the test needs a new one: set traffic: {topic: …} in the scenario", t.Topic)
		}
		return fmt.Errorf("topic %s: %w", t.Topic, err)
	}
	if err := earliest(ctx, cl, t.Group); err != nil {
		return fmt.Errorf("share.auto.offset.reset of group %s: %w", t.Group, err)
	}
	all := make([]*kgo.Record, t.Records)
	for i := range all {
		all[i] = &kgo.Record{Topic: t.Topic, Partition: int32(i % t.Partitions), Key: []byte(key(i)), Value: fmt.Appendf(nil, `{"id":%q}`, key(i))}
	}
	for _, r := range cl.ProduceSync(ctx, all...) {
		if r.Err != nil {
			return fmt.Errorf("producing: %w", r.Err)
		}
		s.ends[r.Record.Partition] = max(s.ends[r.Record.Partition], r.Record.Offset+1)
		b.made(r.Record)
	}
	return nil
}

// earliest makes a new share group start with the first record.
func earliest(ctx context.Context, cl *kgo.Client, group string) error {
	req := kmsg.NewPtrIncrementalAlterConfigsRequest()
	req.Resources = []kmsg.IncrementalAlterConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: group,
		Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: "share.auto.offset.reset", Value: kmsg.StringPtr("earliest")}}}}
	resp, err := req.RequestWith(ctx, cl)
	if err == nil && len(resp.Resources) > 0 {
		err = kerr.ErrorForCode(resp.Resources[0].ErrorCode)
	}
	return err
}

// serve starts the proxy. From now on, it injects the faults of the scenario.
func (s *stage) serve(ctx context.Context, o Options, upstream []string, b *book, lines io.Writer) error {
	topicName := func(id codec.UUID) (string, bool) { return s.server.TopicName(id) }
	s.faults = chaos.New(o.Scenario, chaos.Options{TopicName: topicName, Fault: b.fault})
	c := app.Embedded(upstream, lines)
	c.Drain.Timeout = time.Second // a killed consumer may have left connections
	var err error
	if s.app, err = app.New(ctx, c, zerolog.Nop(), app.Options{Instance: "chaos", Observers: []policy.Observer{b}, Guest: s.faults}); err != nil {
		return fmt.Errorf("proxy: %w", err)
	}
	b.limits = s.app.DeliveryLimits()
	b.limits.Broker = func(group string) (int, bool) { return s.limit, s.limit > 0 && group == o.Scenario.Traffic.Group }
	s.server, s.served = s.app.Server(), s.app.Start()
	return nil
}

// close stops all parts: first the proxy, then the audit log.
func (s *stage) close() error {
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	var errs []error
	if s.app != nil {
		errs = append(errs, s.app.Stop(ctx))
	}
	if len(s.served) > 0 {
		errs = append(errs, <-s.served)
	}
	if s.admin != nil {
		s.admin.Close()
	}
	if s.cluster != nil {
		s.cluster.Close()
	}
	return errors.Join(errs...)
}

// deliveryLimit asks for the delivery limit of a group, and then for that of the brokers, because older ones have no
// setting for groups. It returns 0 if there is no answer.
func deliveryLimit(ctx context.Context, cl *kgo.Client, group string) int {
	places := []kmsg.DescribeConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: group, ConfigNames: []string{"share.delivery.count.limit"}}}
	if brokers, err := kadm.NewClient(cl).ListBrokers(ctx); err == nil && len(brokers) > 0 {
		places = append(places, kmsg.DescribeConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeBroker,
			ResourceName: strconv.Itoa(int(brokers[0].NodeID)), ConfigNames: []string{"group.share.delivery.count.limit"}})
	}
	for _, place := range places {
		req := kmsg.NewPtrDescribeConfigsRequest()
		req.Resources = append(req.Resources, place)
		resp, err := req.RequestWith(ctx, cl)
		if err != nil || len(resp.Resources) == 0 {
			continue
		}
		for _, c := range resp.Resources[0].Configs {
			if c.Name == place.ConfigNames[0] && c.Value != nil {
				limit, _ := strconv.Atoi(*c.Value)
				return limit
			}
		}
	}
	return 0
}
