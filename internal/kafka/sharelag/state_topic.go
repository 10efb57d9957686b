package sharelag

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/internal/kafka/kafkaclient"
)

const (
	stateReplicasSetting   = "share.coordinator.state.topic.replication.factor"
	offsetsTopic           = "__consumer_offsets"
	offsetsReplicasSetting = "offsets.topic.replication.factor"
	stateMinISRSetting     = "share.coordinator.state.topic.min.isr"
	offsetsMinISRSetting   = "min.insync.replicas"
	defaultStateReplicas   = 3
)

// StateTopic is what a client can learn about a topic in which the brokers store the state of share groups. The
// brokers create it for the first group. While they cannot, no member gets a partition.
type StateTopic struct {
	Name            string
	ReplicasSetting string // the brokers' setting for Replicas

	Exists    bool  // it is known to exist
	IsMissing bool  // it is known not to exist
	Brokers   int   // that are up, or that are down and can still get a replica; 0: unknown
	Replicas  int   // with which the brokers would create it; 0: unknown
	Err       error // why its existence or Replicas could not be read
}

// DescribeStateTopic queries the brokers for __share_group_state. If only __consumer_offsets, which has the members of
// the groups, may lack brokers, it describes that. It does not make the brokers create a topic.
func DescribeStateTopic(ctx context.Context, client *kgo.Client) StateTopic {
	state := describeTopic(ctx, client, stateTopic, stateReplicasSetting, stateMinISRSetting)
	if state.Exists || state.Replicas == 0 || state.MayLackBrokers() {
		return state
	}
	offsets := describeTopic(ctx, client, offsetsTopic, offsetsReplicasSetting, offsetsMinISRSetting)
	isUnread := offsets.Err != nil && offsets.Replicas == 0
	if isUnread || (offsets.Replicas > 0 && offsets.MayLackBrokers()) {
		return offsets
	}
	return state
}

func describeTopic(ctx context.Context, client *kgo.Client, name, replicasSetting, minISRSetting string) StateTopic {
	t := StateTopic{Name: name, ReplicasSetting: replicasSetting}
	request := kmsg.NewPtrMetadataRequest()
	request.Topics = []kmsg.MetadataRequestTopic{{Topic: &name}}
	response, err := request.RequestWith(ctx, client)
	if err != nil || len(response.Topics) != 1 || len(response.Brokers) == 0 {
		t.Err = cmp.Or(err, errors.New("the metadata is incomplete"))
		return t
	}

	t.Brokers = len(response.Brokers)
	switch err := kerr.ErrorForCode(response.Topics[0].ErrorCode); {
	case err == nil:
		t.Exists = true
		return t
	case errors.Is(err, kerr.UnknownTopicOrPartition):
		t.IsMissing = true
	default:
		t.Err = err
	}

	broker := strconv.Itoa(int(response.Brokers[0].NodeID))
	config, err := kafkaclient.Configs(ctx, client, kmsg.ConfigResourceTypeBroker, broker, replicasSetting,
		minISRSetting)
	t.Replicas = int(Config(config).Number(replicasSetting))
	t.Err = cmp.Or(t.Err, err)

	// With too few brokers up, Kafka creates the topic, but takes no writes. A removed broker can stay registered.
	minISR := int(Config(config).Number(minISRSetting))
	if t.MayLackBrokers() && minISR > 0 && t.Brokers >= minISR {
		t.Brokers = max(t.Brokers, countRegisteredBrokers(ctx, client))
	}
	return t
}

// countRegisteredBrokers includes the brokers that are down, because Kafka gives them replicas too. It returns 0 after
// an error.
func countRegisteredBrokers(ctx context.Context, client *kgo.Client) int {
	request := kmsg.NewPtrDescribeClusterRequest()
	request.IncludeFencedBrokers = true
	response, err := request.RequestWith(ctx, client)
	if err != nil {
		return 0
	}
	return len(response.Brokers)
}

// CannotBeCreated reports whether the topic is known to be missing, and to need more brokers than there are.
func (t StateTopic) CannotBeCreated() bool { return t.IsMissing && t.Replicas > t.Brokers }

// MayLackBrokers reports whether the topic may be missing for lack of brokers.
func (t StateTopic) MayLackBrokers() bool {
	return !t.Exists && t.Brokers > 0 && cmp.Or(t.Replicas, defaultStateReplicas) > t.Brokers
}

// DescribeNeed says how many brokers the creation of the topic needs.
func (t StateTopic) DescribeNeed() string {
	if t.Replicas == 0 {
		return fmt.Sprintf("it needs %d brokers unless %s is lower, and the cluster has %d",
			defaultStateReplicas, t.ReplicasSetting, t.Brokers)
	}
	return fmt.Sprintf("it needs %d brokers (%s), and the cluster has %d", t.Replicas, t.ReplicasSetting, t.Brokers)
}

// explainMissingStateTopic says why the state topic does not exist. It returns "" if the topic exists, if that is
// unknown, or if a new cluster is still creating it.
func explainMissingStateTopic(ctx context.Context, client *kgo.Client) string {
	if t := DescribeStateTopic(ctx, client); t.IsMissing && t.MayLackBrokers() {
		return t.Name + " does not exist: " + t.DescribeNeed()
	}
	return ""
}
