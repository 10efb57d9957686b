package redrive

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/internal/kafka/kafkaclient"
	"github.com/ackproxy/ackproxy/internal/kafka/kafkaread"
	"github.com/ackproxy/ackproxy/internal/util/english"
)

// This file finds the stopped share groups that would never get the records that a run writes to another topic than their
// source.

const offsetResetKey = "share.auto.offset.reset"

// findGroupsThatSkipTargets returns topicReaders.skipTarget.
func (r *redriver) findGroupsThatSkipTargets(ctx context.Context, usage *groupUsage) (map[string][]string, error) {
	skipping := map[string][]string{}
	for target := range r.targets {
		if target != r.To && !r.retryTopics[target] {
			continue
		}
		groups, err := r.findGroupsThatSkipTarget(ctx, usage, target)
		if err != nil {
			return nil, err
		}
		skipping[target] = groups
	}
	return skipping, nil
}

// findGroupsThatSkipTarget returns the share groups without a member on a target that have a start offset in only some
// of its partitions, and begin the others at their end. A running group needs no start offset: it gets none before its
// first record, so demanding one would keep that record from it for ever.
func (r *redriver) findGroupsThatSkipTarget(ctx context.Context, usage *groupUsage, target string) (skipping []string, err error) {
	for _, group := range usage.groupsWithOffset(target) {
		at := groupTopic{group: group, topic: target}
		isShareGroup := strings.EqualFold(r.groups[group].GroupType, "share")
		isRunning := usage.subscribed[at] || (r.groups[group].State != "Empty" && !usage.isSettled[group])
		if !isShareGroup || isRunning || r.isLeftOverFromTool(group) || usage.offsets[at] >= r.catalog.partitionCounts[target] {
			continue
		}

		skips, err := skipsEarlierRecords(ctx, r.client, group)
		if err != nil {
			return nil, err
		}
		if skips {
			skipping = append(skipping, group)
		}
	}
	return sortedSet(skipping), nil
}

// skipsEarlierRecords reports whether a share group is known to begin a new partition later than at its start. A
// missing permission is no error.
func skipsEarlierRecords(ctx context.Context, client *kafkaread.Client, group string) (bool, error) {
	configs, err := kafkaclient.Configs(ctx, client, kmsg.ConfigResourceTypeGroupConfig, group, offsetResetKey)
	if errors.Is(err, kerr.GroupAuthorizationFailed) || errors.Is(err, kerr.ClusterAuthorizationFailed) {
		return false, nil
	}
	if err != nil {
		return false, fmt.Errorf("%s: %w", english.Named("group", group), err)
	}
	return configs[offsetResetKey] != "" && configs[offsetResetKey] != "earliest", nil
}

func describeSkippedTarget(groups []string, target string) string {
	return fmt.Sprintf("%s would skip records in %s, because a stopped group begins at the end of each partition that "+
		"it has not used yet (start its consumers, or set %s=earliest for the group)",
		english.NamedList("group", groups, len(groups)), english.Named("topic", target), offsetResetKey)
}
