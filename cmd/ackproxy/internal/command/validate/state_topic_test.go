package validate

import (
	"fmt"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/clitest"
	"github.com/ackproxy/ackproxy/internal/testkit"
)

const stateTopic = "__share_group_state"

// shareCluster describes a cluster with an audit topic.
type shareCluster struct {
	brokers, replicas         int
	offsetsReplicas           int
	fencedBrokers             int // they are registered, and down
	hasStateTopic             bool
	hasOffsetsTopic           bool
	hidesTopic, hidesSettings bool
	isOnlyStorage             bool // it has no topic for a share group
}

func (c shareCluster) start(t *testing.T) (address string) {
	topics := []string{"audit", "audit.index", "dlq.orders", "ackproxy-redrive.history"}
	if !c.isOnlyStorage {
		topics = append(topics, "orders")
	}
	if c.hasStateTopic {
		topics = append(topics, stateTopic)
	}
	if c.hasOffsetsTopic {
		topics = append(topics, "__consumer_offsets")
	}
	cluster := testkit.Broker(t, kfake.NumBrokers(c.brokers), kfake.SeedTopics(1, topics...))

	if c.hidesTopic {
		cluster.Fault(kfake.Fault{
			Keys: []kmsg.Key{kmsg.Metadata}, Topic: stateTopic, Err: kerr.TopicAuthorizationFailed, Count: -1,
		})
	}

	cluster.ControlKey(int16(kmsg.DescribeConfigs), func(request kmsg.Request) (kmsg.Response, error, bool) {
		cluster.KeepControl()
		asked := request.(*kmsg.DescribeConfigsRequest).Resources[0]
		if asked.ResourceType != kmsg.ConfigResourceTypeBroker {
			return nil, nil, false
		}

		resource := kmsg.DescribeConfigsResponseResource{ResourceType: asked.ResourceType, ResourceName: asked.ResourceName}
		if c.hidesSettings {
			resource.ErrorCode = kerr.ClusterAuthorizationFailed.Code
		} else {
			resource.Configs = []kmsg.DescribeConfigsResponseResourceConfig{
				{Name: "share.coordinator.state.topic.replication.factor", Value: new(fmt.Sprint(c.replicas))},
				{Name: "share.coordinator.state.topic.min.isr", Value: new("2")},
				{Name: "min.insync.replicas", Value: new("1")},
				{Name: "offsets.topic.replication.factor", Value: new(fmt.Sprint(max(1, c.offsetsReplicas)))},
			}
		}
		response := request.ResponseKind().(*kmsg.DescribeConfigsResponse)
		response.Resources = append(response.Resources, resource)
		return response, nil, true
	})

	cluster.ControlKey(int16(kmsg.DescribeCluster), func(request kmsg.Request) (kmsg.Response, error, bool) {
		cluster.KeepControl()
		if !request.(*kmsg.DescribeClusterRequest).IncludeFencedBrokers {
			return nil, nil, false
		}

		response := request.ResponseKind().(*kmsg.DescribeClusterResponse)
		for id := range c.brokers + c.fencedBrokers {
			broker := kmsg.DescribeClusterResponseBroker{NodeID: int32(id), IsFenced: id >= c.brokers}
			response.Brokers = append(response.Brokers, broker)
		}
		return response, nil, true
	})
	return cluster.ListenAddrs()[0]
}

func TestOnlineChecksTheStateTopic(t *testing.T) {
	for _, c := range []struct {
		cluster shareCluster
		status  int
		want    string // "": the topic is not mentioned
	}{
		{shareCluster{brokers: 1, replicas: 3}, 1,
			"it needs 3 brokers (share.coordinator.state.topic.replication.factor), and the cluster has 1"},
		{shareCluster{brokers: 3, replicas: 4}, 1, "it needs 4 brokers"},
		{shareCluster{brokers: 1, replicas: 3, hidesTopic: true}, 0, "not checked: this user may not describe"},
		{shareCluster{brokers: 2, hidesSettings: true}, 0, "not checked: this user may not read the brokers' settings"},
		{shareCluster{brokers: 1, fencedBrokers: 2, replicas: 3}, 1, "it needs 3 brokers"},
		{shareCluster{brokers: 2, fencedBrokers: 1, replicas: 3, offsetsReplicas: 3}, 0, ""},
		{shareCluster{brokers: 2, replicas: 3}, 1, "it needs 3 brokers"},
		{shareCluster{brokers: 1, replicas: 1}, 0, ""},
		{shareCluster{brokers: 1, replicas: 1, hidesTopic: true}, 0, ""},
		{shareCluster{brokers: 1, replicas: 3, hasStateTopic: true}, 0, ""},
		{shareCluster{brokers: 3, hidesTopic: true, hidesSettings: true}, 0, ""},
	} {
		address := c.cluster.start(t)
		for _, form := range []string{"--bootstrap-server=" + address, "--from=kafka://" + address + "/audit"} {
			r := clitest.InProcess(t, "validate", "--online", form)
			isMentioned := strings.Contains(r.Out, stateTopic)
			if r.Status != c.status || !strings.Contains(r.Out, c.want) || isMentioned != (c.want != "") {
				t.Errorf("%+v, %s: got %+v, want status %d and %q", c.cluster, form, r, c.status, c.want)
			}
		}
	}
}

func TestOnlineChecksTheOffsetsTopicToo(t *testing.T) {
	for _, exists := range []bool{false, true} {
		address := shareCluster{brokers: 1, replicas: 1, offsetsReplicas: 3, hasOffsetsTopic: exists}.start(t)
		r := clitest.InProcess(t, "validate", "--online", "--bootstrap-server", address)
		isAdvised := strings.Contains(r.Out, "set offsets.topic.replication.factor to at most")
		if (r.Status == 0) != exists || isAdvised == exists {
			t.Errorf("the topic exists: %t: got %+v", exists, r)
		}
	}
}

func TestOnlyTheClusterOfTheGroupsNeedsTheStateTopic(t *testing.T) {
	groups := shareCluster{brokers: 1, replicas: 1}.start(t)
	storage := shareCluster{brokers: 1, replicas: 3}.start(t)
	proxy := clitest.ConfigFile(t, fmt.Sprintf(`
upstream: {bootstrap: [%s]}
audit: {sinks: [{type: kafka, topic: audit, cluster: {bootstrap: [%s]}}]}
policies: [{name: dlq, builtin: dlq, config: {topic: dlq.orders, cluster: {bootstrap: [%[2]s]}}}]`, groups, storage))
	source := clitest.ConfigFile(t, "bootstrap: ["+groups+"]")

	for _, args := range [][]string{
		{"--online", "-c", proxy},
		{"--online", "--from", "kafka://" + storage + "/audit", "--source", source},
		{"--dial", storage, "--bootstrap-server", storage},
	} {
		r := clitest.InProcess(t, append([]string{"validate"}, args...)...)
		if r.Status != 0 || strings.Contains(r.Out, stateTopic) {
			t.Errorf("%q: got %+v, want status 0 and no word of the state topic", args, r)
		}
	}
}

// Without --source, a reader only assumes that the share groups are on the cluster of the audit topic.
func TestClusterOfOnlyAuditAndDLQTopicsPassesWithoutSource(t *testing.T) {
	storage := shareCluster{brokers: 1, replicas: 3, isOnlyStorage: true}.start(t)
	groups := shareCluster{brokers: 1, replicas: 3, isOnlyStorage: true}.start(t)
	from := "--from=kafka://" + storage + "/audit"

	for _, c := range []struct {
		args   []string
		status int
	}{
		{[]string{from}, 0},
		{[]string{"--from=kafka:audit", "--bootstrap-server", storage}, 0},
		{[]string{from, "--source", clitest.ConfigFile(t, "bootstrap: ["+storage+"]")}, 1},
		{[]string{from, "-c", clitest.ConfigFile(t, "upstream: {bootstrap: ["+groups+"]}")}, 1},
		{[]string{"--bootstrap-server", storage}, 1},
	} {
		r := clitest.InProcess(t, append([]string{"validate", "--online"}, c.args...)...)
		if r.Status != c.status || !strings.Contains(r.Out, "it needs 3 brokers") {
			t.Errorf("%q: got %+v, want status %d, and what share groups would need", c.args, r, c.status)
		}
	}
}
