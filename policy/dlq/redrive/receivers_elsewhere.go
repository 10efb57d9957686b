package redrive

import (
	"context"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// This file has the slow questions that a run asks only before it would refuse a record. If the brokers fail to respond,
// the refusal stays in place.

// askBeforeRefusing widens what the run knows about the receivers of a dead letter's record, once for each plan.
func (r *redriver) askBeforeRefusing(ctx context.Context, dead *deadLetter, key indexKey) {
	if r.IgnoreGroups {
		return
	}
	repeating := withoutGroups(r.findRepeatingGroups(dead, r.index.states[key].groupBits), r.IgnoredGroups)
	if !r.readers.hasOtherDLQTopics && len(repeating) > 0 {
		r.readers.hasOtherDLQTopics = true
		r.addFailuresInOtherDLQTopics(ctx)
	}
	if !r.readers.hasIdleGroups && len(r.findUnsubscribedGroups(dead)) > 0 {
		r.readers.hasIdleGroups = true
		if stopped := withoutGroups(r.readers.skipTarget[dead.source.Target], r.IgnoredGroups); len(stopped) > 0 {
			r.warnOnce(describeSkippedTarget(stopped, dead.source.Target))
		} else {
			r.readers.byTopic[dead.source.Target] = r.findIdleShareGroups(ctx, dead.source.Target)
		}
	}
}

// addFailuresInOtherDLQTopics is for groups with dead-letter topics of their own.
func (r *redriver) addFailuresInOtherDLQTopics(ctx context.Context) {
	for topic := range r.catalog.topicIDs {
		if topic == r.Topic || r.IsDLQTopic == nil || !r.IsDLQTopic(topic) {
			continue
		}
		spans, err := listOnlineSpans(ctx, r.client, topic)
		if err != nil {
			continue
		}

		_ = spans.forEachRemainingRecord(ctx, r.client, func(record *kgo.Record) error {
			dead := r.catalog.parseDeadLetter(record, r.To)
			if dead == nil || !r.needsReplay(dead) {
				return nil
			}
			if key, state, found := r.index.lookupState(&dead.source); found {
				state.groupBits |= r.failedGroups.assignGroupBit(dead)
				r.index.states[key] = state
			}
			return nil
		}, nil)
	}
}

// findIdleShareGroups returns the groups without members that have subscribed to a topic, and will begin at its start.
// The broker saves no start offset before a group's first acknowledgement.
func (r *redriver) findIdleShareGroups(ctx context.Context, topic string) (idle []string) {
	for name, group := range r.groups {
		isIdle := strings.EqualFold(group.GroupType, "share") && group.State == "Empty" && !r.isLeftOverFromTool(name)
		if !isIdle {
			continue
		}
		if skips, err := skipsEarlierRecords(ctx, r.client, name); err == nil && !skips && r.hasSubscribed(ctx, name, topic) {
			idle = append(idle, name)
		}
	}
	return sortedSet(idle)
}

// hasSubscribed names no topic in its request, because the broker then answers with those that the group has read.
func (r *redriver) hasSubscribed(ctx context.Context, group, topic string) bool {
	request := kmsg.NewPtrDescribeShareGroupOffsetsRequest()
	request.Groups = []kmsg.DescribeShareGroupOffsetsRequestGroup{{GroupID: group}}
	response, err := request.RequestWith(ctx, r.client)
	if err != nil || len(response.Groups) != 1 {
		return false
	}
	return slices.ContainsFunc(response.Groups[0].Topics, func(t kmsg.DescribeShareGroupOffsetsResponseGroupTopic) bool {
		return t.Topic == topic
	})
}
