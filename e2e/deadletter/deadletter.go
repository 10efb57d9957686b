// Package deadletter helps tests of dead letters on real brokers: it configures the policy, rejects records as a share
// consumer, and reads topics.
package deadletter

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/internal/testkit"
)

// Configure writes a configuration with the policy dlq and returns the flags that name it. Records and dead letters are
// on the brokers at bootstrap. The settings in further override the defaults of this function. keepRecords is
// protocol.keep_records; "": its default.
func Configure(dir, bootstrap, keepRecords string, further map[string]any) ([]string, error) {
	cluster := map[string]any{"bootstrap": strings.Split(bootstrap, ",")}
	policy := map[string]any{"cluster": cluster, "source": cluster}
	maps.Copy(policy, further)
	all := map[string]any{"policies": []any{map[string]any{"name": "dlq", "builtin": "dlq", "on_failure": "respond", "config": policy}}}
	if keepRecords != "" {
		all["protocol"] = map[string]any{"keep_records": keepRecords}
	}
	text, err := json.Marshal(all)
	if err != nil {
		return nil, err
	}
	path := filepath.Join(dir, "ackproxy.yaml") // JSON is YAML
	return []string{"--config", path}, os.WriteFile(path, text, 0o600)
}

// Carrier is the request that carries acknowledgements.
type Carrier string

// The carriers, spelled as in the header ackproxy.api.
const (
	OnShareFetch       Carrier = "ShareFetch"
	OnShareAcknowledge Carrier = "ShareAcknowledge"
)

// Consumer settles records as a member of a share group.
type Consumer struct {
	Bootstrap, Group, Topic string
	Carrier                 Carrier
	Poll                    int // maximum number of records in a poll; 0: no limit
	// Ack chooses the acknowledgement of a record; nil: reject all.
	Ack  func(*kgo.Record) kgo.AckStatus
	Opts []kgo.Opt // further options, such as credentials
}

// Settle runs until the broker has answered the acknowledgements of n deliveries. It returns the records in the order
// of their delivery.
func (c Consumer) Settle(ctx context.Context, n int) ([]*kgo.Record, error) {
	var mu sync.Mutex
	var refused error
	results := func(_ *kgo.Client, all kgo.ShareAckResults) {
		mu.Lock()
		defer mu.Unlock()
		refused = errors.Join(refused, all.Error())
	}
	opts := []kgo.Opt{kgo.SeedBrokers(strings.Split(c.Bootstrap, ",")...), kgo.ShareGroup(c.Group), kgo.ConsumeTopics(c.Topic), kgo.ClientID("settler"),
		kgo.FetchMaxWait(200 * time.Millisecond), kgo.ShareAckCallback(results)}
	opts = append(opts, c.Opts...)
	if c.Poll > 0 {
		opts = append(opts, kgo.ShareMaxRecords(int32(c.Poll)), kgo.ShareMaxRecordsStrict())
	}
	cl, err := kgo.NewClient(opts...)
	if err != nil {
		return nil, err
	}
	defer cl.Close()
	var all []*kgo.Record
	for len(all) < n {
		fs := cl.PollFetches(ctx)
		if ctx.Err() != nil {
			return all, fmt.Errorf("group %s got %d of %d records: %w", c.Group, len(all), n, ctx.Err())
		}
		for _, r := range fs.Records() {
			status := kgo.AckReject
			if c.Ack != nil {
				status = c.Ack(r)
			}
			r.Ack(status)
			all = append(all, r)
		}
		if c.Carrier == OnShareAcknowledge {
			if err := cl.FlushAcks(ctx); err != nil {
				return all, err
			}
		}
	}
	if c.Carrier == OnShareFetch { // one more fetch carries the last acknowledgements
		one, cancel := context.WithTimeout(ctx, time.Second)
		cl.PollFetches(one)
		cancel()
	}
	if err := cl.FlushAcks(ctx); err != nil {
		return all, err
	}
	mu.Lock()
	defer mu.Unlock()
	return all, refused
}

// Read returns all committed records of a topic, sorted by partition and offset.
func Read(ctx context.Context, bootstrap, topic string) ([]*kgo.Record, error) {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Minute)
	defer cancel()
	// No answer may reach FetchMaxBytes: the embedded broker then omits the aborted transactions, and their records look committed.
	cl, err := kgo.NewClient(kgo.SeedBrokers(strings.Split(bootstrap, ",")...), kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.ConsumeTopics(topic),
		kgo.KeepControlRecords(), kgo.FetchMaxWait(100*time.Millisecond), kgo.FetchMaxBytes(64<<20), kgo.FetchMaxPartitionBytes(4<<20))
	if err != nil {
		return nil, err
	}
	defer cl.Close()
	ends, err := listCommittedOffsets(ctx, cl, topic)
	if err != nil {
		return nil, err
	}
	left := map[int32]int64{}
	ends.Each(func(o kadm.ListedOffset) {
		if o.Offset > 0 {
			left[o.Partition] = o.Offset
		}
	})
	var all []*kgo.Record
	for len(left) > 0 {
		fs := cl.PollFetches(ctx)
		if err := ctx.Err(); err != nil {
			return nil, fmt.Errorf("read %s: %d partitions are left: %w", topic, len(left), err)
		}
		for _, r := range fs.Records() {
			if !r.Attrs.IsControl() {
				all = append(all, r)
			}
			if r.Offset+1 >= left[r.Partition] {
				delete(left, r.Partition)
			}
		}
	}
	return all, nil
}

// listCommittedOffsets waits for new leaders, which refuse to list offsets until their high watermark has caught up.
func listCommittedOffsets(ctx context.Context, cl *kgo.Client, topic string) (kadm.ListedOffsets, error) {
	var ends kadm.ListedOffsets
	var listErr error
	waitErr := testkit.Until(ctx, "the end offsets of "+topic, func(ctx context.Context) bool {
		ends, listErr = kadm.NewClient(cl).ListCommittedOffsets(ctx, topic)
		listErr = errors.Join(listErr, ends.Error())
		return !errors.Is(listErr, kerr.OffsetNotAvailable)
	})
	return ends, errors.Join(waitErr, listErr)
}

// Header returns the last header with a name, which is the one that readers of dead letters use. ok reports whether
// there is one.
func Header(r *kgo.Record, name string) (value string, ok bool) {
	for _, h := range r.Headers {
		if h.Key == name {
			value, ok = string(h.Value), true
		}
	}
	return value, ok
}

// Topic creates a topic with settings. It has a replica on each broker, up to three.
func Topic(ctx context.Context, cl *kgo.Client, name string, partitions int32, settings map[string]string) error {
	configs := map[string]*string{}
	for k, v := range settings {
		configs[k] = &v
	}
	_, err := kadm.NewClient(cl).CreateTopic(ctx, partitions, -1, configs, name)
	return err
}

// Finalize sets the level of a feature, up or down.
func Finalize(ctx context.Context, cl *kgo.Client, feature string, level int16, up bool) error {
	q := kmsg.NewPtrUpdateFeaturesRequest()
	one := kmsg.NewUpdateFeaturesRequestFeatureUpdate()
	one.Feature, one.MaxVersionLevel, one.UpgradeType = feature, level, 2 // 2: downgrade, only if nothing is lost
	if up {
		one.UpgradeType = 1
	}
	q.FeatureUpdates = append(q.FeatureUpdates, one)
	answer, err := q.RequestWith(ctx, cl)
	if err != nil {
		return err
	}
	err = kerr.ErrorForCode(answer.ErrorCode)
	for i := range answer.Results {
		err = errors.Join(err, kerr.ErrorForCode(answer.Results[i].ErrorCode))
	}
	return err
}
