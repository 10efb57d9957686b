package redrive

import (
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/ackproxy/ackproxy/internal/util/contexts"
	"github.com/ackproxy/ackproxy/policy/dlq/internal/pace"
)

// This file keeps a run from sending more than the share groups of a target can take.

// findRoomOrPause returns how many records the next batch for a target may have. If that is 0, it has paused.
func (r *redriver) findRoomOrPause(ctx context.Context, targetName string) (int, error) {
	target := r.targets[targetName]
	switch {
	case r.DryRun || target == nil:
		return MaxBatchRecords, nil
	case r.Rate > 0:
		return min(r.maxBatchSize, r.Rate), nil
	}

	room := r.maxBatchSize
	announced := int(r.countAnnouncedCopies(target))
	for _, pacer := range target.pacers {
		if pacer.Obstacle != "" {
			continue
		}
		if roomInGroup := pacer.Room(ctx) - announced; pacer.Obstacle == "" && roomInGroup <= 0 {
			return 0, contexts.Sleep(ctx, pacer.Pause())
		} else if pacer.Obstacle == "" {
			room = min(room, roomInGroup)
		}
	}
	if err := ctx.Err(); err != nil { // a pacer takes that for an unreadable group
		return 0, err
	}

	r.reportUnpacedGroups(target)
	return room, nil
}

// startPacers looks at the share groups that receive a batch, and reports whether a new one can set the pace.
func (r *redriver) startPacers(ctx context.Context, target *targetTopic, batch []*candidate) (hasStarted bool, err error) {
	if r.Rate > 0 {
		return false, nil
	}

	countCopies := func(partition int32, from int64) int64 {
		return r.catalog.countCopies(topicPartition{topic: target.id, partition: partition}, from)
	}
	for _, group := range r.findShareGroupsOf(target, batch) {
		if target.pacers[group] == nil {
			target.pacers[group] = pace.Start(ctx, r.client, group, target.topic, countCopies)
			hasStarted = hasStarted || target.pacers[group].Obstacle == ""
		}
	}
	if err := ctx.Err(); err != nil {
		return false, err
	}

	r.reportUnpacedGroups(target)
	return hasStarted, nil
}

// findShareGroupsOf includes the groups of dead letters that the brokers do not list, since they may be hidden.
func (r *redriver) findShareGroupsOf(target *targetTopic, batch []*candidate) []string {
	names := slices.Clone(r.readers.byTopic[target.name])
	for _, c := range batch {
		if c.dead.Group != "" && (c.dead.Topic == target.name || r.readers.hiddenCause != "") {
			names = append(names, c.dead.Group)
		}
	}

	return slices.DeleteFunc(sortedSet(names), func(name string) bool {
		group, isListed := r.groups[name]
		return isListed && !strings.EqualFold(group.GroupType, "share")
	})
}

func (r *redriver) reportUnpacedGroups(target *targetTopic) {
	added := map[string]string{}
	for group, pacer := range target.pacers {
		if pacer.Obstacle != "" && r.result.Unpaced[group] == "" {
			added[group] = string(pacer.Obstacle)
		}
	}
	if len(added) == 0 {
		return
	}

	if r.result.Unpaced == nil {
		r.result.Unpaced = map[string]string{}
	}
	maps.Copy(r.result.Unpaced, added)
	if r.Unpaced != nil {
		r.Unpaced(added, r.selectedRecords-r.result.Redriven)
	}
}

func (r *redriver) isPaced(target *targetTopic) bool {
	for _, pacer := range target.pacers {
		if pacer.Obstacle == "" {
			return true
		}
	}
	return false
}

// countAnnouncedCopies returns how many copies other runs are sending to a target now.
func (r *redriver) countAnnouncedCopies(target *targetTopic) (count int64) {
	for _, intent := range r.history.intents.Unfinished() {
		if intent.Target == target.name && !isAbandoned(intent) {
			count += int64(len(intent.Claims))
		}
	}
	return count
}

// countCopiesOfAllRuns grows whenever a run uses up room in a target.
func (r *redriver) countCopiesOfAllRuns(target *targetTopic) int64 {
	count := r.countAnnouncedCopies(target)
	for partition := range target.partitions {
		count += r.catalog.countCopies(topicPartition{topic: target.id, partition: partition}, 0)
	}
	return count
}

// waitForRateLimit waits until the rate allows more records.
func (r *redriver) waitForRateLimit(ctx context.Context) error {
	if r.Rate <= 0 {
		return nil
	}
	due := time.Duration(float64(r.result.Redriven-r.replayedBeforeRate) / float64(r.Rate) * float64(time.Second))
	return contexts.Sleep(ctx, time.Until(r.rateStartedAt.Add(due)))
}
