package tryout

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

// leastBatches is the number of batches that the records are split into. Faults affect only some requests, so a consumer that took all records at once would see none.
const leastBatches = 20

// batchesPerStrike is the number of batches that a process fault may use up.
const batchesPerStrike = 4

// Compressions has the values of Options.Compression.
var Compressions = map[string]kgo.CompressionCodec{"none": kgo.NoCompression(), "gzip": kgo.GzipCompression(),
	"snappy": kgo.SnappyCompression(), "lz4": kgo.Lz4Compression(), "zstd": kgo.ZstdCompression()}

// stage is the brokers of a test, with its topics. The caller must close it, even if setUpTopicsAndGroup has failed.
type stage struct {
	chaos.Traffic
	cluster     *kfake.Cluster // nil with --upstream
	brokers     []string
	upstream    config.Upstream // zero for the embedded broker
	client      *kgo.Client     // connects directly to the brokers
	admin       *kadm.Client
	topicID     codec.UUID       // zero until the test has created the topic
	nodes       map[int32]string // the addresses of all brokers by node id; only with a range of ports
	batch       int              // records in a batch
	fetchLimit  atomic.Int32     // the most records that the embedded broker delivers at a time
	added       atomic.Int64     // what adaptLockAndBatchSize has added to the lock of the scenario
	limit       int              // the group's delivery limit; 0 if the brokers do not report it
	anyTopic    bool             // the topic may exist already
	warn        func(string)     // may be nil
	filled      time.Time
	outputStart map[int32]kadm.ListedOffset // the initial end offsets of an evidence topic that already existed
}

// open creates the topics, and makes the group start with the first record.
func (s *stage) open(ctx context.Context, o *Options, records int) (err error) {
	batches := leastBatches
	if faults := countStrikes(o.Scenario.Process); faults > 0 {
		batches = max(batches, batchesPerStrike*faults)
	}
	s.batch = max(1, records/batches/o.Members)
	if o.Upstream != nil {
		s.upstream = *o.Upstream
		s.brokers = s.upstream.Client().Bootstrap
	} else {
		if err := s.embed(o); err != nil {
			return fmt.Errorf("embedded broker: %w", err)
		}
	}
	if s.client, err = s.newClient(kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.MetadataMinAge(time.Second), kgo.ProducerBatchCompression(Compressions[cmp.Or(o.Compression, "none")])); err != nil {
		return err
	}
	s.admin = kadm.NewClient(s.client)
	if o.Ports.Limited() {
		if err := s.listNodes(ctx); err != nil {
			return err
		}
	}
	if s.anyTopic && s.cluster == nil {
		if err := s.checkGroup(ctx); err != nil {
			return err
		}
	}
	made, err := s.createTopic(ctx, s.Topic)
	if exists := errors.Is(err, kerr.TopicAlreadyExists); exists && !s.anyTopic {
		return fmt.Errorf("the topic %s already exists, and the test needs a new one: delete it, or name another with --topic", s.Topic)
	} else if err != nil && !exists {
		return fmt.Errorf("topic %s: %w", s.Topic, err)
	}
	s.topicID = codec.UUID(made.ID)
	if err := earliest(ctx, s.client, s.Group); err != nil {
		return fmt.Errorf("share.auto.offset.reset of group %s: %w", s.Group, err)
	}
	s.limit = deliveryLimit(ctx, s.client, s.Group)
	return s.createOutputs(ctx, o)
}

func (s *stage) limitOf(group string) (int, bool) { return s.limit, s.limit > 0 && group == s.Group }

func (s *stage) listNodes(ctx context.Context) error {
	brokers, err := s.admin.ListBrokers(ctx)
	if err != nil {
		return fmt.Errorf("listing the brokers: %w", err)
	}
	s.nodes = map[int32]string{}
	for _, b := range brokers {
		s.nodes[b.NodeID] = net.JoinHostPort(b.Host, strconv.Itoa(int(b.Port)))
	}
	return nil
}

const lockSetting = "group.share.record.lock.duration.ms"

func (s *stage) embed(o *Options) (err error) {
	listen := func(string, string) (net.Listener, error) {
		l, err := o.Ports.Listen()
		return mending{l, s.topicName}, err
	}
	s.fetchLimit.Store(int32(s.batch))
	s.cluster, err = embedded.NewCluster(kfake.NumBrokers(1), kfake.ListenFn(listen), kfake.AllowAutoTopicCreation(), kfake.BrokerConfigs(map[string]string{
		"group.share.heartbeat.interval.ms":   "1000",
		lockSetting:                           strconv.FormatInt(s.Lock.Milliseconds(), 10),
		"share.record.lock.sweep.interval.ms": "100",
	}))
	if err != nil {
		return err
	}
	s.cluster.ControlKey(codec.KeyShareFetch, func(r kmsg.Request) (kmsg.Response, error, bool) {
		s.cluster.KeepControl()
		if fetch := r.(*kmsg.ShareFetchRequest); !fetch.IsRenewAck {
			fetch.MaxRecords = min(fetch.MaxRecords, s.fetchLimit.Load())
		}
		return nil, nil, false
	})
	s.brokers = s.cluster.ListenAddrs()
	return nil
}

// topicName asks the embedded broker. It returns "" for a topic that does not exist.
func (s *stage) topicName(id [16]byte) string {
	if info := s.cluster.TopicIDInfo(id); info != nil {
		return info.Topic
	}
	return ""
}

// fitPace gives a slow consumer a longer lock, up to Kafka's default, and then smaller batches. The scenario's lock is short only to save time. Without this, locks would expire by themselves until the broker archives the records.
func (s *stage) fitPace(ctx context.Context, perRecord, longestHold time.Duration) error {
	const (
		defaultLock = 30 * time.Second
		batches     = 3 // the one in work, one that the client has fetched ahead, and a margin
	)
	if s.cluster == nil || perRecord == 0 {
		return nil
	}
	s.fetchLimit.Store(int32(max(1, min(int64(s.batch), int64(defaultLock/(batches*perRecord))))))
	current := s.Lock + s.addedLock()
	lock := batches * time.Duration(s.batch) * perRecord
	if longestHold > current*3/4 { // the usual pace says nothing about the slowest batches
		lock = max(lock, 2*longestHold)
	}
	lock = min(defaultLock, lock.Round(time.Second))
	if lock <= current {
		return nil
	}
	change := kadm.AlterConfig{Name: lockSetting, Value: kadm.StringPtr(strconv.FormatInt(lock.Milliseconds(), 10))}
	answers, err := s.admin.AlterBrokerConfigs(ctx, []kadm.AlterConfig{change})
	for _, answer := range answers {
		err = errors.Join(err, answer.Err)
	}
	if err != nil {
		return fmt.Errorf("embedded broker: %s: %w", lockSetting, err)
	}
	s.added.Store(int64(lock - s.Lock))
	return nil
}

func (s *stage) addedLock() time.Duration { return time.Duration(s.added.Load()) }

// createOutputs creates the topics that the consumer writes to, unless they exist.
func (s *stage) createOutputs(ctx context.Context, o *Options) error {
	for i, topic := range append([]string{o.EvidenceTopic}, o.OutputTopics...) {
		if topic == "" {
			continue
		}
		_, err := s.createTopic(ctx, topic)
		if errors.Is(err, kerr.TopicAlreadyExists) {
			err = nil
			if i == 0 {
				s.outputStart, err = s.endOffsets(ctx, topic)
			}
		}
		if err != nil {
			return fmt.Errorf("topic %s: %w", topic, err)
		}
	}
	return nil
}

// fill produces the records in small batches, because real brokers deliver whole batches.
func (s *stage) fill(ctx context.Context, entries []*entry) error {
	for part := range slices.Chunk(entries, s.batch*s.Partitions) {
		records := make([]*kgo.Record, len(part))
		for i, e := range part {
			records[i] = &kgo.Record{Topic: s.Topic, Partition: e.place.Partition, Key: e.Key, Value: e.Value, Headers: e.Headers}
		}
		if err := s.client.ProduceSync(ctx, records...).FirstErr(); err != nil {
			return fmt.Errorf("producing: %w", err)
		}
		if !slices.EqualFunc(records, part, func(r *kgo.Record, e *entry) bool { return r.Offset == e.place.Offset }) {
			return fmt.Errorf("somebody else writes to the topic %s", s.Topic)
		}
	}
	s.filled = time.Now()
	return nil
}

// settled asks the broker whether the group has settled every record. The broker may not know the group yet.
func (s *stage) settled(ctx context.Context, b *book) bool {
	described, err := s.admin.DescribeShareGroupOffsets(ctx, s.Group)
	if err != nil {
		return false
	}
	all := true
	for p := range int32(s.Partitions) {
		at, known := described[s.Group].Offsets[s.Topic][p]
		// The start offset that a real broker reports can stay behind. Older ones report no lag.
		if s.cluster == nil && b.caughtUp(p, known && at.Err == nil && at.Lag == 0) {
			at.StartOffset = math.MaxInt64
		}
		all = b.startsAt(p, at.StartOffset) && all
	}
	return all
}

// checkGroup refuses to change where somebody else's group begins, because that would outlast the test.
func (s *stage) checkGroup(ctx context.Context) error {
	own, err := ownOffsetReset(ctx, s.client, s.Group)
	exists := false
	if err == nil && own == "" {
		exists, err = s.groupExists(ctx)
	}
	if err != nil {
		return fmt.Errorf("the brokers do not tell whether the group %s is in use: %w", s.Group, err)
	}
	if exists {
		own = "latest"
	}
	if own == "" || own == "earliest" {
		return nil
	}
	return fmt.Errorf("the group %s already exists with share.auto.offset.reset=%s: set that to earliest, or name another with --group", s.Group, own)
}

// groupExists asks all brokers, which is quick also on a new cluster. If one is unresponsive, the group's coordinator decides.
func (s *stage) groupExists(ctx context.Context) (bool, error) {
	listing, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	groups, err := s.admin.ListGroups(listing)
	if _, found := groups[s.Group]; found || err == nil {
		return found, nil
	}
	described, err := s.admin.DescribeShareGroups(ctx, s.Group)
	err = cmp.Or(err, described[s.Group].Err)
	if errors.Is(err, kerr.GroupIDNotFound) {
		return false, nil
	}
	return true, err
}

// ownOffsetReset returns where a group begins, or "" if that is the default.
func ownOffsetReset(ctx context.Context, cl *kgo.Client, group string) (string, error) {
	req := kmsg.NewPtrDescribeConfigsRequest()
	req.Resources = []kmsg.DescribeConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: group}}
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

func (s *stage) close(deleteTopic bool) (err error) {
	if deleteTopic && s.cluster == nil && s.topicID != (codec.UUID{}) {
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		defer cancel()
		if _, err = s.admin.DeleteTopic(ctx, s.Topic); err != nil {
			err = fmt.Errorf("deleting the topic %s for the next scenario: %w", s.Topic, err)
		}
	}
	if s.client != nil {
		s.client.Close()
	}
	if s.cluster != nil {
		s.cluster.Close()
	}
	return err
}

// deliveryLimit asks for the delivery limit of a group, and then for that of the brokers, because older ones have no
// setting for groups. It returns 0 if there is no response.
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

// proxyConfig returns the settings of a proxy for these brokers. The consumer authenticates with its own credentials.
func (s *stage) proxyConfig(audit io.Writer) config.Config {
	c := app.Embedded(s.brokers, audit)
	c.Upstream.TLS = s.upstream.TLS
	return c
}

func (s *stage) newClient(more ...kgo.Opt) (*kgo.Client, error) {
	cluster := kafkaclient.Cluster{Bootstrap: s.brokers}.Resolve(s.upstream.Client())
	options, err := cluster.Options("ackproxy-chaos")
	if err != nil {
		return nil, err
	}
	return kgo.NewClient(append(options, more...)...)
}

func (s *stage) createTopic(ctx context.Context, name string) (kafkaclient.Created, error) {
	made, err := kafkaclient.NewTopic{Name: name, Partitions: int32(s.Partitions)}.Create(ctx, s.client, false)
	if made.Fallback != "" && s.warn != nil {
		s.warn(made.Fallback)
	}
	return made, err
}
