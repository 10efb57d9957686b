package consumertest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"net"
	"slices"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/app"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/app/embedded"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/config"
	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/internal/kafka/kafkaclient"
	"github.com/ackproxy/ackproxy/policy/chaos"
)

// minBatches is the number of batches that the records are split into. Faults affect only some requests, so a consumer
// that took all records at once would see none.
const minBatches = 20

// batchesPerFault is the number of batches that a process fault may use up.
const batchesPerFault = 4

// Compressions has the values of Options.Compression.
var Compressions = map[string]kgo.CompressionCodec{"none": kgo.NoCompression(), "gzip": kgo.GzipCompression(),
	"snappy": kgo.SnappyCompression(), "lz4": kgo.Lz4Compression(), "zstd": kgo.ZstdCompression()}

// testCluster is the brokers of a test, with its topics. The caller must close it, even if setUpTopicsAndGroup has
// failed.
type testCluster struct {
	chaos.Traffic
	embedded       *kfake.Cluster // nil with --upstream
	brokers        []string
	upstream       config.Upstream // zero for the embedded broker
	client         *kgo.Client     // connects directly to the brokers
	admin          *kadm.Client
	topicID        codec.UUID       // zero until the test has created the topic
	nodes          map[int32]string // the addresses of all brokers by node id; only with a range of ports
	batchSize      int              // records in a batch
	fetchLimit     atomic.Int32     // the most records that the embedded broker delivers at a time
	addedLockNanos atomic.Int64     // what adaptLockAndBatchSize has added to the lock of the scenario
	deliveryLimit  int              // the group's delivery limit; 0 if the brokers do not report it
	topicMayExist  bool             // the topic may exist already
	warn           func(string)     // may be nil
	producedAt     time.Time
	outputStart    map[int32]kadm.ListedOffset // the initial end offsets of an evidence topic that already existed

	watchBrokers func([]kgo.Opt) []kgo.Opt // may be nil
}

// setUpTopicsAndGroup creates the topics, and makes the group start with the first record.
func (t *testCluster) setUpTopicsAndGroup(ctx context.Context, o *Options, records int) (err error) {
	batches := minBatches
	if faults := countPlannedInjections(o.Scenario.Process); faults > 0 {
		batches = max(batches, batchesPerFault*faults)
	}

	t.batchSize = max(1, records/batches/o.Members)
	if o.Upstream != nil {
		t.upstream = *o.Upstream
		t.watchBrokers = o.WatchBrokers
		t.brokers = t.upstream.Client().Bootstrap
	} else {
		if err := t.startEmbeddedBroker(o); err != nil {
			return fmt.Errorf("embedded broker: %w", err)
		}
	}

	if t.client, err = t.newClient(kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.MetadataMinAge(time.Second),
		kgo.ProducerBatchCompression(Compressions[cmp.Or(o.Compression, "none")])); err != nil {
		return err
	}

	t.admin = kadm.NewClient(t.client)
	if o.Ports.Limited() {
		if err := t.loadBrokerAddresses(ctx); err != nil {
			return err
		}
	}

	if t.topicMayExist && t.embedded == nil {
		if err := t.refuseChangingOffsetReset(ctx); err != nil {
			return err
		}
	}

	made, err := t.createTopic(ctx, t.Topic)
	if exists := errors.Is(err, kerr.TopicAlreadyExists); exists && !t.topicMayExist {
		return fmt.Errorf(
			"the topic %s already exists, and the test needs a new one: delete it, or name another with --topic",
			t.Topic)
	} else if err != nil && !exists {
		return fmt.Errorf("topic %s: %w", t.Topic, err)
	}

	t.topicID = codec.UUID(made.ID)
	if err := setOffsetResetEarliest(ctx, t.client, t.Group); err != nil {
		return fmt.Errorf("share.auto.offset.reset of group %s: %w", t.Group, err)
	}

	t.deliveryLimit = queryDeliveryLimit(ctx, t.client, t.Group)
	return t.createOutputTopics(ctx, o)
}

func (t *testCluster) groupDeliveryLimit(group string) (int, bool) {
	return t.deliveryLimit, t.deliveryLimit > 0 && group == t.Group
}

func (t *testCluster) loadBrokerAddresses(ctx context.Context) error {
	brokers, err := t.admin.ListBrokers(ctx)
	if err != nil {
		return fmt.Errorf("listing the brokers: %w", err)
	}
	t.nodes = map[int32]string{}
	for _, b := range brokers {
		t.nodes[b.NodeID] = net.JoinHostPort(b.Host, strconv.Itoa(int(b.Port)))
	}
	return nil
}

const lockSetting = "group.share.record.lock.duration.ms"

func (t *testCluster) startEmbeddedBroker(o *Options) (err error) {
	listen := func(string, string) (net.Listener, error) {
		l, err := o.Ports.Listen()
		return patchingListener{Listener: l, topicName: t.topicName}, err
	}

	t.fetchLimit.Store(int32(t.batchSize))
	t.embedded, err = embedded.NewCluster(kfake.NumBrokers(1), kfake.ListenFn(listen), kfake.AllowAutoTopicCreation(),
		kfake.BrokerConfigs(map[string]string{
			"group.share.heartbeat.interval.ms":   "1000",
			lockSetting:                           strconv.FormatInt(t.Lock.Milliseconds(), 10),
			"share.record.lock.sweep.interval.ms": "100",
		}))
	if err != nil {
		return err
	}

	t.embedded.ControlKey(codec.KeyShareFetch, func(r kmsg.Request) (kmsg.Response, error, bool) {
		t.embedded.KeepControl()
		if fetch := r.(*kmsg.ShareFetchRequest); !fetch.IsRenewAck {
			fetch.MaxRecords = min(fetch.MaxRecords, t.fetchLimit.Load())
		}
		return nil, nil, false
	})

	t.brokers = t.embedded.ListenAddrs()
	return nil
}

// topicName asks the embedded broker. It returns "" for a topic that does not exist.
func (t *testCluster) topicName(id [16]byte) string {
	if info := t.embedded.TopicIDInfo(id); info != nil {
		return info.Topic
	}
	return ""
}

// adaptLockAndBatchSize gives a slow consumer a longer lock, up to Kafka's default, and then smaller batches. The
// scenario's lock is short only to save time. Without this, locks would expire by themselves until the broker archives
// the records.
func (t *testCluster) adaptLockAndBatchSize(ctx context.Context, perRecord, longestHold time.Duration) error {
	const (
		defaultLock = 30 * time.Second
		batches     = 3 // the one in work, one that the client has fetched ahead, and a margin
	)

	if t.embedded == nil || perRecord == 0 {
		return nil
	}

	t.fetchLimit.Store(int32(max(1, min(int64(t.batchSize), int64(defaultLock/(batches*perRecord))))))
	current := t.Lock + t.addedLockDuration()
	lock := batches * time.Duration(t.batchSize) * perRecord
	if longestHold > current*3/4 { // the usual pace says nothing about the slowest batches
		lock = max(lock, 2*longestHold)
	}

	lock = min(defaultLock, lock.Round(time.Second))
	if lock <= current {
		return nil
	}

	change := kadm.AlterConfig{Name: lockSetting, Value: kadm.StringPtr(strconv.FormatInt(lock.Milliseconds(), 10))}
	responses, err := t.admin.AlterBrokerConfigs(ctx, []kadm.AlterConfig{change})
	for _, resp := range responses {
		err = errors.Join(err, resp.Err)
	}

	if err != nil {
		return fmt.Errorf("embedded broker: %s: %w", lockSetting, err)
	}

	t.addedLockNanos.Store(int64(lock - t.Lock))
	return nil
}

func (t *testCluster) addedLockDuration() time.Duration {
	return time.Duration(t.addedLockNanos.Load())
}

// createOutputTopics creates the topics that the consumer writes to, unless they exist.
func (t *testCluster) createOutputTopics(ctx context.Context, o *Options) error {
	for i, topic := range append([]string{o.EvidenceTopic}, o.OutputTopics...) {
		if topic == "" {
			continue
		}

		_, err := t.createTopic(ctx, topic)
		if errors.Is(err, kerr.TopicAlreadyExists) {
			err = nil
			if i == 0 {
				t.outputStart, err = t.endOffsets(ctx, topic)
			}
		}
		if err != nil {
			return fmt.Errorf("topic %s: %w", topic, err)
		}
	}

	return nil
}

// produceRecords produces the records in small batches, because real brokers deliver whole batches.
func (t *testCluster) produceRecords(ctx context.Context, entries []*recordState) error {
	for part := range slices.Chunk(entries, t.batchSize*t.Partitions) {
		records := make([]*kgo.Record, len(part))
		for i, e := range part {
			records[i] = &kgo.Record{
				Topic:     t.Topic,
				Partition: e.position.Partition,
				Key:       e.Key,
				Value:     e.Value,
				Headers:   e.Headers,
			}
		}

		// Only closing the client ends the wait for records that may have reached a broker.
		keepOpen := context.AfterFunc(ctx, t.client.Close)
		err := t.client.ProduceSync(ctx, records...).FirstErr()
		keepOpen()
		if err != nil {
			return fmt.Errorf("producing: %w", err)
		}
		if !slices.EqualFunc(records, part, func(r *kgo.Record, e *recordState) bool {
			return r.Offset == e.position.Offset
		}) {
			return fmt.Errorf("somebody else writes to the topic %s", t.Topic)
		}
	}

	t.producedAt = time.Now()
	return nil
}

// pollAllSettled asks the broker whether the group has settled every record. The broker may not know the group yet.
func (t *testCluster) pollAllSettled(ctx context.Context, b *recordTracker) bool {
	described, err := t.admin.DescribeShareGroupOffsets(ctx, t.Group)
	if err != nil {
		return false
	}

	all := true
	for p := range int32(t.Partitions) {
		at, known := described[t.Group].Offsets[t.Topic][p]
		// The start offset that a real broker reports can stay behind. Older ones report no lag.
		if t.embedded == nil && b.isPartitionSettled(p, known && at.Err == nil && at.Lag == 0) {
			at.StartOffset = math.MaxInt64
		}
		all = b.recordStartOffset(p, at.StartOffset) && all
	}
	return all
}

// refuseChangingOffsetReset refuses to change where somebody else's group begins, because that would outlast the test.
func (t *testCluster) refuseChangingOffsetReset(ctx context.Context) error {
	offsetReset, err := queryGroupOffsetReset(ctx, t.client, t.Group)
	exists := false
	if err == nil && offsetReset == "" {
		exists, err = t.groupExists(ctx)
	}
	if err != nil {
		return fmt.Errorf("the brokers do not tell whether the group %s is in use: %w", t.Group, err)
	}
	if exists {
		offsetReset = "latest"
	}
	if offsetReset == "" || offsetReset == "earliest" {
		return nil
	}

	return fmt.Errorf("the group %s already exists with share.auto.offset.reset=%s: set that to earliest, or name another with --group",
		t.Group, offsetReset)
}

// groupExists asks all brokers, which is quick also on a new cluster. If one is unresponsive, the group's coordinator
// decides.
func (t *testCluster) groupExists(ctx context.Context) (bool, error) {
	listing, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()

	groups, err := t.admin.ListGroups(listing)
	if _, found := groups[t.Group]; found || err == nil {
		return found, nil
	}

	described, err := t.admin.DescribeShareGroups(ctx, t.Group)
	err = cmp.Or(err, described[t.Group].Err)
	if errors.Is(err, kerr.GroupIDNotFound) {
		return false, nil
	}
	return true, err
}

// queryGroupOffsetReset returns where a group begins, or "" if that is the default.
func queryGroupOffsetReset(ctx context.Context, cl *kgo.Client, group string) (string, error) {
	req := kmsg.NewPtrDescribeConfigsRequest()
	req.Resources = []kmsg.DescribeConfigsRequestResource{
		{ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: group},
	}

	resp, err := req.RequestWith(ctx, cl)
	if err != nil || len(resp.Resources) == 0 {
		return "", err
	}

	for _, c := range resp.Resources[0].Configs {
		if c.Name == "share.auto.offset.reset" && c.Value != nil && c.Source == kmsg.ConfigSourceGroupConfig {
			return *c.Value, nil
		}
	}
	return "", nil
}

// setOffsetResetEarliest makes a new share group start with the first record.
func setOffsetResetEarliest(ctx context.Context, cl *kgo.Client, group string) error {
	req := kmsg.NewPtrIncrementalAlterConfigsRequest()
	req.Resources = []kmsg.IncrementalAlterConfigsRequestResource{
		{ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: group,
			Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{
				{Name: "share.auto.offset.reset", Value: kmsg.StringPtr("earliest")},
			}},
	}

	resp, err := req.RequestWith(ctx, cl)
	if err == nil && len(resp.Resources) > 0 {
		err = kerr.ErrorForCode(resp.Resources[0].ErrorCode)
	}
	return err
}

func (t *testCluster) close(deleteTopic bool) (err error) {
	if deleteTopic && t.embedded == nil && t.topicID != (codec.UUID{}) {
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		defer cancel()
		if _, err = t.admin.DeleteTopic(ctx, t.Topic); err != nil {
			err = fmt.Errorf("deleting the topic %s for the next scenario: %w", t.Topic, err)
		}
	}
	if t.client != nil {
		t.client.Close()
	}
	if t.embedded != nil {
		t.embedded.Close()
	}

	return err
}

// queryDeliveryLimit asks for the delivery limit of a group, and then for the limit of the brokers, because older ones
// have no setting for groups. It returns 0 if there is no response.
func queryDeliveryLimit(ctx context.Context, cl *kgo.Client, group string) int {
	resources := []kmsg.DescribeConfigsRequestResource{
		{
			ResourceType: kmsg.ConfigResourceTypeGroupConfig,
			ResourceName: group,
			ConfigNames:  []string{"share.delivery.count.limit"},
		},
	}

	if brokers, err := kadm.NewClient(cl).ListBrokers(ctx); err == nil && len(brokers) > 0 {
		resources = append(resources, kmsg.DescribeConfigsRequestResource{
			ResourceType: kmsg.ConfigResourceTypeBroker,
			ResourceName: strconv.Itoa(int(brokers[0].NodeID)),
			ConfigNames:  []string{"group.share.delivery.count.limit"},
		})
	}

	for _, resource := range resources {
		req := kmsg.NewPtrDescribeConfigsRequest()
		req.Resources = append(req.Resources, resource)
		resp, err := req.RequestWith(ctx, cl)
		if err != nil || len(resp.Resources) == 0 {
			continue
		}

		for _, c := range resp.Resources[0].Configs {
			if c.Name == resource.ConfigNames[0] && c.Value != nil {
				limit, _ := strconv.Atoi(*c.Value)
				return limit
			}
		}
	}

	return 0
}

// proxyConfig returns the settings of a proxy for these brokers. The consumer authenticates with its own credentials.
func (t *testCluster) proxyConfig(audit io.Writer) config.Config {
	c := app.EmbeddedConfig(t.brokers, audit)
	c.Upstream.TLS = t.upstream.TLS
	return c
}

func (t *testCluster) newClient(more ...kgo.Opt) (*kgo.Client, error) {
	cluster := kafkaclient.Cluster{Bootstrap: t.brokers}.Resolve(t.upstream.Client())
	options, err := cluster.Options("ackproxy-chaos")
	if err != nil {
		return nil, err
	}
	if t.watchBrokers != nil {
		options = t.watchBrokers(options)
	}
	return kgo.NewClient(append(options, more...)...)
}

func (t *testCluster) createTopic(ctx context.Context, name string) (kafkaclient.Created, error) {
	made, err := kafkaclient.NewTopic{Name: name, Partitions: int32(t.Partitions)}.Create(ctx, t.client, false)
	if made.Fallback != "" && t.warn != nil {
		t.warn(made.Fallback)
	}
	return made, err
}
