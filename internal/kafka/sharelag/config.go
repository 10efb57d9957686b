package sharelag

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Config has the settings of a group or topic that the brokers have reported. It is nil without DescribeConfigs.
type Config map[string]string

// Settings of groups and topics.
const (
	Window         = "share.partition.max.record.locks"
	DeliveryLimit  = "share.delivery.count.limit"
	IsolationLevel = "share.isolation.level"
	OffsetReset    = "share.auto.offset.reset"
	RenewEnabled   = "share.renew.acknowledge.enable"
	CleanupPolicy  = "cleanup.policy"
)

// brokerPrefix turns a setting of a group into the setting of the brokers, which is the only one before Kafka 4.3.
const brokerPrefix = "group."

// Number returns a setting, or 0 if it is unknown.
func (c Config) Number(key string) int64 {
	n, _ := strconv.ParseInt(c[key], 10, 64) // 0 if there is none
	return n
}

// Compacted reports whether the topic is known to be compacted.
func (c Config) Compacted() bool { return strings.Contains(c[CleanupPolicy], "compact") }

func (s *Snapshot) addGroupConfigs(ctx context.Context, client *kgo.Client) {
	configs := GroupConfigs(ctx, client, slices.Collect(maps.Keys(s.Groups))...)
	for name, g := range s.Groups {
		g.Config = configs[name]
	}
}

// GroupConfigs returns the settings of the groups for which the brokers report them.
func GroupConfigs(ctx context.Context, client *kgo.Client, groups ...string) map[string]Config {
	all := describeResourceConfigs(ctx, client, kmsg.ConfigResourceTypeGroupConfig, groups, Window, DeliveryLimit,
		IsolationLevel, OffsetReset, RenewEnabled)
	var ofBroker Config
	for _, c := range all {
		if c[Window] != "" {
			continue
		}
		if ofBroker == nil {
			ofBroker = describeAnyBrokerConfig(ctx, client, brokerPrefix+Window, brokerPrefix+DeliveryLimit)
		}
		c[Window] = ofBroker[brokerPrefix+Window]
		c[DeliveryLimit] = cmp.Or(c[DeliveryLimit], ofBroker[brokerPrefix+DeliveryLimit])
	}

	return all
}

// describeResourceConfigs returns some settings by the name of their resource. It leaves out resources that fail.
func describeResourceConfigs(
	ctx context.Context,
	client *kgo.Client,
	kind kmsg.ConfigResourceType,
	names []string,
	keys ...string,
) map[string]Config {
	all := map[string]Config{}
	if len(names) == 0 {
		return all
	}

	request := kmsg.NewPtrDescribeConfigsRequest()
	for _, name := range names {
		request.Resources = append(request.Resources, kmsg.DescribeConfigsRequestResource{
			ResourceType: kind,
			ResourceName: name,
			ConfigNames:  keys,
		})
	}

	for _, shard := range client.RequestSharded(ctx, request) {
		if shard.Err != nil {
			continue
		}

		for _, resource := range shard.Resp.(*kmsg.DescribeConfigsResponse).Resources {
			if resource.ErrorCode != 0 {
				continue
			}
			c := Config{}
			for _, entry := range resource.Configs {
				if entry.Value != nil {
					c[entry.Name] = *entry.Value
				}
			}
			all[resource.ResourceName] = c
		}
	}

	return all
}

// describeAnyBrokerConfig returns settings of one broker, which are empty without DescribeConfigs on the cluster.
func describeAnyBrokerConfig(ctx context.Context, client *kgo.Client, keys ...string) Config {
	request := kmsg.NewPtrMetadataRequest()
	request.Topics = []kmsg.MetadataRequestTopic{} // nil would ask for all
	response, err := request.RequestWith(ctx, client)
	if err != nil || len(response.Brokers) == 0 {
		return Config{}
	}

	id := strconv.Itoa(int(response.Brokers[0].NodeID))
	c := Config{}
	maps.Copy(c, describeResourceConfigs(ctx, client, kmsg.ConfigResourceTypeBroker, []string{id}, keys...)[id])
	return c
}
