package redrive

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/internal/kafka/kafkaclient"
	"github.com/ackproxy/ackproxy/internal/kafka/kafkaread"
	"github.com/ackproxy/ackproxy/internal/util/english"
)

// No person watches a round, so a scheduler refuses all that a redrive would only warn of.

// CheckRoute returns what keeps a scheduler from sending the rounds of a route now, or "". A stopped group is no problem,
// and neither is a retry topic that does not exist yet. It changes nothing.
func CheckRoute(ctx context.Context, opts []kgo.Opt, route Route) (problem string, err error) {
	client, err := kafkaread.NewClient(opts)
	if err != nil {
		return "", err
	}
	defer client.Close()

	c, err := newCatalog(ctx, client, nil)
	if err != nil {
		return "", err
	}
	checker, err := newRouteChecker(ctx, client, opts, c.partitionCounts, []string{route.SourceTopic, route.Target})
	if err != nil {
		return "", err
	}
	return checker.findProblem(ctx, route)
}

// routeChecker has what the brokers have said about the groups.
type routeChecker struct {
	client      *kafkaread.Client
	groups      kadm.ListedGroups
	usage       *groupUsage
	readers     map[string][]string // by topic
	hidesGroups bool
}

func newRouteChecker(
	ctx context.Context,
	client *kafkaread.Client,
	connection []kgo.Opt,
	partitionCounts map[string]int32,
	topics []string,
) (*routeChecker, error) {
	wanted := map[string]int32{}
	for _, topic := range topics {
		if count := partitionCounts[topic]; count > 0 {
			wanted[topic] = count
		}
	}

	groups, listErr := kadm.NewClient(client.Client).ListGroups(ctx)
	usage, err := readGroupUsage(ctx, client, groups, wanted)
	if err = errors.Join(listErr, err); isOutage(err) || ctx.Err() != nil {
		return nil, fmt.Errorf("find the groups that would receive the jobs: %w", cmp.Or(ctx.Err(), err))
	}

	hiddenCause := explainHiddenGroups(ctx, client, connection)
	if hiddenCause != "" && hiddenCause != mayBeOpenCluster && hiddenCause != needsDescribeOnGroups {
		return nil, errors.New(hiddenCause)
	}
	return &routeChecker{
		client:      client,
		groups:      groups,
		usage:       usage,
		readers:     usage.readersByTopic(),
		hidesGroups: hiddenCause == needsDescribeOnGroups || errors.Is(err, kerr.GroupAuthorizationFailed),
	}, nil
}

func (c *routeChecker) findProblem(ctx context.Context, route Route) (problem string, err error) {
	if problem := c.findGroupProblem(route); problem != "" {
		return problem, nil
	}

	target, err := kafkaclient.Topic(ctx, c.client, route.Target)
	isRetryTopic := route.Target != route.SourceTopic
	switch {
	case errors.Is(err, kerr.UnknownTopicOrPartition) && isRetryTopic:
		return c.findStartOffsetProblem(ctx, route, 1)
	case errors.Is(err, kerr.UnknownTopicOrPartition):
		return "the topic " + route.Target + " does not exist", nil
	case errors.Is(err, kerr.TopicAuthorizationFailed),
		err == nil && !(kafkaclient.Permits(target, kmsg.ACLOperationWrite) && kafkaclient.Permits(target, kmsg.ACLOperationRead)):
		return "the scheduler needs Read and Write on the topic " + route.Target, nil
	case err != nil:
		return "", fmt.Errorf("topic %s: %w", route.Target, err)
	}

	configs, err := kafkaclient.Configs(ctx, c.client, kmsg.ConfigResourceTypeTopic, route.Target, "cleanup.policy")
	switch {
	case errors.Is(err, kerr.TopicAuthorizationFailed):
		return "the scheduler needs DescribeConfigs on the topic " + route.Target, nil
	case err != nil:
		return "", fmt.Errorf("topic %s: %w", route.Target, err)
	case strings.Contains(configs["cleanup.policy"], "compact"):
		return "the topic " + route.Target + " is compacted, so a copy would replace newer values " +
			"(set retry.to to a topic that is not)", nil
	case isRetryTopic:
		return c.findStartOffsetProblem(ctx, route, int32(len(target.Partitions)))
	}
	return "", nil
}

func (c *routeChecker) findGroupProblem(route Route) string {
	const maxNamedGroups = 3
	isSource := route.Target == route.SourceTopic
	others := slices.DeleteFunc(sortedSet(c.readers[route.Target]), func(group string) bool {
		readsSource := slices.Contains(c.readers[route.SourceTopic], group)
		return group == route.Group || !readsSource || isLeftOverFromTool(group, c.groups)
	})
	others = withoutGroups(others, route.IgnoredGroups)

	switch {
	case isSource && c.hidesGroups:
		return "the scheduler cannot see who else reads " + route.Target +
			" (allow it Describe on all groups, and let no DENY hide a group from it)"
	case len(others) > 0:
		return english.NamedList("group", others, maxNamedGroups) + " would get the job again from " + route.Target +
			" (set retry.to to retry.{group}.{topic}, or write retry.ignore_groups)"
	case c.usage.hasMovedOff(route.Group, route.Target):
		return english.Named("group", route.Group) + " does not subscribe to " + route.Target
	}
	return ""
}

// findStartOffsetProblem demands more than a redrive does of a running group. Until its first acknowledgement in a
// partition, a group with latest skips what arrives while no member fetches there.
func (c *routeChecker) findStartOffsetProblem(ctx context.Context, route Route, partitions int32) (string, error) {
	if c.usage.offsets[groupTopic{group: route.Group, topic: route.Target}] >= partitions {
		return "", nil
	}

	group := english.Named("group", route.Group)
	configs, err := kafkaclient.Configs(ctx, c.client, kmsg.ConfigResourceTypeGroupConfig, route.Group, offsetResetKey)
	switch {
	case errors.Is(err, kerr.GroupAuthorizationFailed), errors.Is(err, kerr.ClusterAuthorizationFailed):
		return "the scheduler needs DescribeConfigs on " + group, nil
	case err != nil:
		return "", fmt.Errorf("%s: %w", group, err)
	case configs[offsetResetKey] != "earliest":
		return group + " has no start offset in " + route.Target + ", and could skip the job " +
			"(set " + offsetResetKey + "=earliest for the group)", nil
	}
	return "", nil
}
