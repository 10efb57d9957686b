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
	stateReplicasSetting = "share.coordinator.state.topic.replication.factor"
	defaultStateReplicas = 3
)

// StateTopic is what a client can learn about the topic in which the brokers store the state of share groups. The
// brokers create it for the first group. While they cannot, no member gets a partition.
type StateTopic struct {
	Exists    bool  // it is known to exist
	IsMissing bool  // it is known not to exist
	Brokers   int   // that are up; 0: unknown
	Replicas  int   // with which the brokers would create it; 0: unknown
	Err       error // why its existence or Replicas could not be read
}

// DescribeStateTopic queries the brokers. It does not make them create the topic.
func DescribeStateTopic(ctx context.Context, client *kgo.Client) (t StateTopic) {
	request := kmsg.NewPtrMetadataRequest()
	request.Topics = []kmsg.MetadataRequestTopic{{Topic: new(stateTopic)}}
	response, err := request.RequestWith(ctx, client)
	if err != nil || len(response.Topics) != 1 || len(response.Brokers) == 0 {
		return StateTopic{Err: cmp.Or(err, errors.New("the metadata is incomplete"))}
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
	config, err := kafkaclient.Configs(ctx, client, kmsg.ConfigResourceTypeBroker, broker, stateReplicasSetting)
	t.Replicas = int(Config(config).Number(stateReplicasSetting))
	t.Err = cmp.Or(t.Err, err)
	return t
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
			defaultStateReplicas, stateReplicasSetting, t.Brokers)
	}
	return fmt.Sprintf("it needs %d brokers (%s), and the cluster has %d", t.Replicas, stateReplicasSetting, t.Brokers)
}

// explainMissingStateTopic says why the state topic does not exist. It returns "" if the topic exists, if that is
// unknown, or if a new cluster is still creating it.
func explainMissingStateTopic(ctx context.Context, client *kgo.Client) string {
	if t := DescribeStateTopic(ctx, client); t.IsMissing && t.MayLackBrokers() {
		return stateTopic + " does not exist: " + t.DescribeNeed()
	}
	return ""
}
