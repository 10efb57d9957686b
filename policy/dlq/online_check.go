package dlq

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/ackproxy/ackproxy/policy/dlq/internal/topics"
)

// Check checks a configuration against the real clusters. It checks that the clusters can be reached, that the
// dead-letter topics exist and can be written to, and that the source allows everything that the policy reads. For
// templates of topic names, it checks the matching topics that exist. Errors are joined in err. notes say what could
// not be checked. All of them are *policy.ConfigError.
func (c *Config) Check(ctx context.Context) (notes []error, err error) {
	plan := c.newCheckPlan()
	if c.Source != nil {
		plan.Source = &topics.Cluster{Key: "source", Options: c.Source.Options}
	}

	clusters := c.targetClusters()
	for _, name := range slices.Sorted(maps.Keys(clusters)) {
		cluster := clusters[name]
		plan.Targets = append(plan.Targets, topics.Cluster{
			Key:       clusterConfigKey(name),
			Bootstrap: cluster.firstBootstrap(),
			Options:   cluster.Options,
			Templates: c.topicTemplatesByKey(name),
		})
	}

	return topics.Check(ctx, plan)
}

// newCheckPlan returns a plan without clusters.
func (c *Config) newCheckPlan() topics.Plan {
	return topics.Plan{
		Config:            c.topicsConfig(),
		OmitPayload:       c.OmitPayload,
		IsCreateDefault:   c.defaultCreate,
		IsDeadLetterTopic: c.isDeadLetterTopic,
		IsRetryTopic:      c.isRetryTopic,
	}
}

// topicTemplatesByKey returns the names and templates of the dead-letter topics in a cluster, by their keys in the
// configuration.
func (c *Config) topicTemplatesByKey(cluster string) map[string]string {
	templates := make(map[string]string)
	if cluster == "" {
		templates["topic"] = c.Topic
	}

	for i, r := range c.Rules {
		switch key := fmt.Sprintf("rules[%d]", i); {
		case r.Cluster != cluster:
		case r.Target == "":
			templates[key] = c.Topic
		default:
			templates[key+".topic"] = r.Target
		}
	}
	return templates
}
