package validate

import (
	"context"
	"errors"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/config"
	"github.com/ackproxy/ackproxy/internal/kafka/kafkaclient"
	"github.com/ackproxy/ackproxy/internal/kafka/sharelag"
)

const shareStateTopic = "__share_group_state"

func stateTopicSubject(name string) string { return "state topic " + name }

// reportStateTopic says whether the brokers of the share groups have their state topic, or can create it. It returns no
// report if all is well.
func reportStateTopic(topic sharelag.StateTopic) []readerReport {
	settings := topic.ReplicasSetting
	if topic.Name == shareStateTopic {
		settings += " and share.coordinator.state.topic.min.isr"
	}
	remedy := " (add brokers, or set " + settings + " to at most their number)"

	switch {
	case topic.CannotBeCreated():
		problem := "no share consumer gets a partition, because the topic does not exist: " + topic.DescribeNeed()
		return []readerReport{newReaderReport(stateTopicSubject(topic.Name), errors.New(problem+remedy))}
	case topic.Err == nil:
		return nil
	case topic.Brokers == 0:
		return stateTopicNotChecked(topic.Name, topic.Err.Error())
	case !topic.MayLackBrokers():
		return nil
	}

	cause := topic.Err.Error()
	if errors.Is(topic.Err, kerr.TopicAuthorizationFailed) {
		cause = "this user may not describe the topic"
	} else if errors.Is(topic.Err, kerr.ClusterAuthorizationFailed) {
		cause = "this user may not read the brokers' settings"
	}
	return stateTopicNotChecked(topic.Name, cause+". Share consumers get no partition until the topic exists: "+
		topic.DescribeNeed())
}

func stateTopicNotChecked(name, cause string) []readerReport {
	r := newReaderReport(stateTopicSubject(name), nil)
	r.unchecked = true
	r.Notes = []string{"not checked: " + cause}
	return []readerReport{r}
}

// checkUpstreamStateTopic checks the state topic for a proxy. It returns nil if all is well, or if the reports of the
// brokers already say why they cannot be queried.
func checkUpstreamStateTopic(ctx context.Context, c config.Config, brokers []brokerReport) *readerReport {
	hasProblem := slices.ContainsFunc(brokers, func(b brokerReport) bool { return len(b.Problems) > 0 })
	if hasProblem || len(listedBrokerIDs(brokers)) == 0 {
		return nil
	}

	cluster := kafkaclient.Cluster{}.Resolve(c.Upstream.Client())
	if own := c.UpstreamAccess(); own != nil {
		cluster = *own
	}

	isConnected := false
	reports := connectAndCheck(ctx, stateTopicSubject(shareStateTopic), cluster,
		func(ctx context.Context, client *kgo.Client) []readerReport {
			isConnected = true
			return reportStateTopic(sharelag.DescribeStateTopic(ctx, client))
		})
	if !isConnected { // that says nothing about the topic
		reports = stateTopicNotChecked(shareStateTopic, reports[0].Problems[0])
	}
	if len(reports) == 0 {
		return nil
	}
	return &reports[0]
}
