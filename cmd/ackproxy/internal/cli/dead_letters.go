package cli

import (
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/config"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/view/openletters"
	"github.com/ackproxy/ackproxy/internal/kafka/dlqname"
	"github.com/ackproxy/ackproxy/internal/kafka/kafkaclient"
)

const dlqTopicFlag = "dlq-topic"

// AddDLQTopicFlag adds the flag that DeadLetterClusters reads.
func AddDLQTopicFlag(cmd *cobra.Command) {
	cmd.Flags().StringSlice(dlqTopicFlag, nil,
		"count open dead letters in the topics with this `NAME`, such as {topic}-dlt; may be repeated "+
			"(default the topics of the dlq policy in -c, or else dlq.*)")
}

// DeadLetterClusters returns the clusters of the dlq policies in -c. Without such a policy, it returns the cluster of
// the records, which sourceFile may describe.
func (f *From) DeadLetterClusters(cmd *cobra.Command, sourceFile string) ([]openletters.Cluster, error) {
	c, err := f.Config(cmd)
	if err != nil {
		return nil, err
	}

	byAddresses := map[string]*openletters.Cluster{}
	add := func(cluster kafkaclient.Cluster, scheme dlqname.Scheme) *openletters.Cluster {
		if names, _ := cmd.Flags().GetStringSlice(dlqTopicFlag); len(names) > 0 {
			scheme = dlqname.Scheme{Templates: names}
		}
		key := strings.Join(slices.Sorted(slices.Values(cluster.Bootstrap)), ",")
		if byAddresses[key] == nil {
			byAddresses[key] = &openletters.Cluster{
				Cluster:         f.WithBackoff(cluster),
				ConfiguredLimit: c.ConfiguredLimits(),
				SourceTopics:    c.SourceTopics(),
			}
		}
		byAddresses[key].Schemes = append(byAddresses[key].Schemes, scheme)
		return byAddresses[key]
	}

	for _, p := range c.Policies {
		if p.Implementation() != "dlq" {
			continue
		}
		parsed := p.Settings().DLQ
		if err := p.Settings().Err; err != nil {
			return nil, UsageErrorf("policy %s: %w", p.Name, err)
		}
		for _, cluster := range parsed.Clusters {
			add(RedirectCluster(cmd, c, kafkaclient.Cluster(cluster), ""), config.DLQScheme(&parsed))
		}

		main := add(RedirectCluster(cmd, c, kafkaclient.Cluster(parsed.Cluster), ""), config.DLQScheme(&parsed))
		main.Schedules = append(main.Schedules, func(topic string) bool { return config.MayScheduleFor(&parsed, topic) })
	}

	if len(byAddresses) == 0 {
		source, err := f.SourceCluster(cmd, sourceFile)
		if err != nil {
			return nil, err
		}
		add(source, dlqname.Default)
	}

	var clusters []openletters.Cluster
	for _, key := range slices.Sorted(maps.Keys(byAddresses)) {
		clusters = append(clusters, *byAddresses[key])
	}
	return clusters, nil
}
