package redrive

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/ackproxy/ackproxy/policy/dlq/internal/history"
)

// This file decides whether a replay reaches the groups in which a record has failed, and no others.

// failedGroups has the groups with dead letters, by source topic. A group's index is its bit in recordState.groupBits.
type failedGroups map[string][]string

// maxGroups is the number of bits in recordState.groupBits. Further groups of a topic count only for their own dead
// letters.
const maxGroups = 16

// assignGroupBit returns the bit of a dead letter's group.
func (f failedGroups) assignGroupBit(dead *deadLetter) uint16 {
	names := f[dead.Topic]
	if dead.Group != "" && len(names) < maxGroups && !slices.Contains(names, dead.Group) {
		names = append(names, dead.Group)
	}
	f[dead.Topic] = names
	return f.groupBit(dead.Topic, dead.Group)
}

// groupBit returns 0 for a group without a bit.
func (f failedGroups) groupBit(topic, group string) uint16 {
	if i := slices.Index(f[topic], group); i >= 0 {
		return 1 << i
	}
	return 0
}

// topicReaders says which groups read the source and target topics of a run.
type topicReaders struct {
	byTopic     map[string][]string // sorted
	hiddenCause string              // why further groups may read them; empty: there are no others
	movedOff    map[string][]string // by topic: the groups that have an offset there, but are busy with other topics
	// skipTarget has, by target, the stopped groups that would begin after the replayed records. They are sorted.
	skipTarget map[string][]string
	// mayHideTarget is set if the brokers are known to hide groups, so that one of these may read Options.To.
	mayHideTarget bool

	hasOtherDLQTopics, hasIdleGroups bool // what askBeforeRefusing has added
}

// loadReaders queries the brokers once for each plan.
func (r *redriver) loadReaders(ctx context.Context) error {
	if r.readers != nil {
		return nil
	}

	partitionCounts := maps.Clone(r.catalog.partitionCounts)
	maps.DeleteFunc(partitionCounts, func(topic string, _ int32) bool {
		_, isSource := r.failedGroups[topic]
		return !isSource && r.targets[topic] == nil
	})

	usage, err := readGroupUsage(ctx, r.client, r.listGroups(ctx), partitionCounts)
	err = errors.Join(r.listGroupsErr, err)
	skipTarget, targetErr := r.findGroupsThatSkipTargets(ctx, usage)
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if (isOutage(err) || targetErr != nil) && !r.IgnoreGroups { // an outage must not switch the check off
		return fmt.Errorf("find the groups that would receive the records: %w", cmp.Or(targetErr, err))
	}

	byTopic := usage.readersByTopic()
	if _, isSource := r.failedGroups[r.To]; r.To != "" && !isSource {
		// A busy group may read its retry topic only now and then.
		byTopic[r.To] = append(byTopic[r.To], usage.groupsWithOffset(r.To)...)
	}

	hiddenCause := explainHiddenGroups(ctx, r.client, r.Client)
	mayHideTarget := err != nil || (hiddenCause != "" && hiddenCause != mayBeOpenCluster)
	hiddenCause = cmp.Or(hiddenCause, explainUndescribedGroups(err))
	if hiddenCause != "" { // its dead letters show that a hidden group reads a topic
		for topic, names := range r.failedGroups {
			byTopic[topic] = append(byTopic[topic], slices.DeleteFunc(slices.Clone(names), func(group string) bool {
				return usage.hasMovedOff(group, topic)
			})...)
		}
	}

	for topic, names := range byTopic {
		byTopic[topic] = slices.DeleteFunc(sortedSet(names), r.isLeftOverFromTool)
	}
	r.readers = &topicReaders{
		byTopic: byTopic, hiddenCause: hiddenCause, skipTarget: skipTarget, mayHideTarget: mayHideTarget,
		movedOff: usage.movedOffByTopic(),
	}
	return nil
}

func (r *redriver) isLeftOverFromTool(group string) bool { return isLeftOverFromTool(group, r.groups) }

// withoutGroups returns the groups that are not among the ignored ones.
func withoutGroups(groups, ignored []string) []string {
	if len(ignored) == 0 {
		return groups
	}
	return slices.DeleteFunc(slices.Clone(groups), func(group string) bool { return slices.Contains(ignored, group) })
}

// findRepeatingGroups returns the groups that would get the record of a dead letter a second time, although it has not
// failed there. groupBits has the groups with a dead letter for the record.
func (r *redriver) findRepeatingGroups(dead *deadLetter, groupBits uint16) (repeating []string) {
	sourceReaders := r.readers.byTopic[dead.Topic]
	if dead.Group == "" && len(sourceReaders) == 1 { // the record can have failed only there
		return nil
	}

	// The fullest dead letter of a record can be that of a group which has discarded or accepted it.
	isWanted := !dead.isClosed() || r.needsReplay(dead)
	for _, group := range r.readers.byTopic[dead.source.Target] {
		hasFailed := (group == dead.Group && isWanted) || groupBits&r.failedGroups.groupBit(dead.Topic, group) != 0
		if _, readsSource := slices.BinarySearch(sourceReaders, group); readsSource && !hasFailed {
			repeating = append(repeating, group)
		}
	}
	return repeating
}

// findUnselectedGroups returns the groups whose open dead letters a replay closes, although the run has not selected them.
func (r *redriver) findUnselectedGroups(c *candidate) (groups []string) {
	state := r.index.states[c.key]
	if state.groupBits == state.selectedGroupBits {
		return nil
	}

	served := r.findServedGroups(c.dead)
	for i, group := range r.failedGroups[c.dead.Topic] {
		if (state.groupBits&^state.selectedGroupBits)&(1<<i) != 0 && served.Covers(group) {
			groups = append(groups, group)
		}
	}
	return groups
}

// findServedGroups returns the groups whose dead letters a replay closes. Another topic than the source serves only the
// groups that the user has selected, and those that read it.
func (r *redriver) findServedGroups(dead *deadLetter) history.GroupList {
	if dead.source.Target == dead.Topic {
		return ""
	}

	_, state, _ := r.index.lookupState(&dead.source)
	var served []string
	for i, group := range r.failedGroups[dead.Topic] {
		readsTarget := r.readers != nil && slices.Contains(r.readers.byTopic[dead.source.Target], group) &&
			!slices.Contains(r.readers.skipTarget[dead.source.Target], group)
		if state.selectedGroupBits&(1<<i) != 0 || readsTarget {
			served = append(served, group)
		}
	}
	if r.failedGroups.groupBit(dead.Topic, dead.Group) == 0 {
		served = append(served, dead.Group)
	}
	return history.JoinGroups(served)
}

// findUnsubscribedGroups returns the groups that would miss the record of a dead letter in Options.To, except those that
// the user has named. By default, a group begins after the records that it finds in a partition that is new to it. A
// group of another cluster is not returned, because somebody has to copy the record there.
func (r *redriver) findUnsubscribedGroups(dead *deadLetter) (groups []string) {
	_, isListed := r.groups[dead.Group]
	switch target := dead.source.Target; {
	case target == dead.Topic:
	case len(r.readers.skipTarget[target]) > 0:
		groups = r.readers.skipTarget[target]
	case len(r.readers.byTopic[target]) > 0 || r.readers.mayHideTarget:
	case dead.Group == "":
		groups = r.readers.byTopic[dead.Topic]
	case isListed:
		groups = []string{dead.Group}
	}
	return withoutGroups(groups, r.IgnoredGroups)
}

// skipIfWrongGroupsReceive counts a dead letter as skipped if its record would reach the wrong groups, or none.
func (r *redriver) skipIfWrongGroupsReceive(counts *Result, dead *deadLetter, repeating []string) (isSkipped bool) {
	if r.IgnoreGroups {
		return false
	}
	repeating = withoutGroups(repeating, r.IgnoredGroups)

	target := dead.source.Target
	switch unsubscribed := r.findUnsubscribedGroups(dead); {
	case len(repeating) > 0:
		counts.Skipped.OtherGroups++
		r.reportSkip(dead, SkipOtherGroups)
		addGroups(&counts.RepeatingGroups, target, repeating)
	case len(unsubscribed) > 0:
		counts.Skipped.NoGroup++
		r.reportSkip(dead, SkipNoGroup)
		addGroups(&counts.UnsubscribedGroups, target, unsubscribed)
	default:
		return false
	}

	return true
}

// warnOfHiddenGroups says what the run could not check about a record that it replays.
func (r *redriver) warnOfHiddenGroups(dead *deadLetter) {
	for _, group := range r.readers.movedOff[dead.source.Target] {
		r.warnOnce(fmt.Sprintf("the group %q has an offset in %s, but reads only other topics now: if it comes back, it "+
			"gets the replayed records too", group, dead.source.Target))
	}

	switch target, cause := dead.source.Target, r.readers.hiddenCause; {
	case cause == "":
	case target == dead.Topic:
		r.result.hasHiddenGroups = r.result.hasHiddenGroups || cause != mayBeOpenCluster
		r.warnOnce("every group of " + target + " receives the replayed records, also groups that cannot be seen (" +
			cause + ")")
	case len(r.readers.byTopic[target]) == 0:
		r.warnOnce("no group seems to read " + target + ", and by default a group that subscribes later skips the " +
			"replayed records, but some groups cannot be seen (" + cause + ")")
	}
}

// findReceivingShareGroups returns Result.ShareGroups.
func (r *redriver) findReceivingShareGroups(ctx context.Context) (names []string) {
	if !r.DryRun || r.result.Redriven == 0 || r.loadReaders(ctx) != nil {
		return nil
	}

	for topic := range r.result.To {
		for _, name := range r.readers.byTopic[topic] {
			if strings.EqualFold(r.groups[name].GroupType, "share") {
				names = append(names, name)
			}
		}
		names = append(names, r.failedGroups[topic]...)
	}
	return sortedSet(names)
}

// addGroups adds to the sorted groups of a topic, and creates the map if needed.
func addGroups(byTopic *map[string][]string, topic string, groups []string) {
	if len(groups) == 0 {
		return
	}
	if *byTopic == nil {
		*byTopic = map[string][]string{}
	}
	(*byTopic)[topic] = sortedSet(slices.Concat((*byTopic)[topic], groups))
}

func sortedSet(names []string) []string { return slices.Compact(slices.Sorted(slices.Values(names))) }
