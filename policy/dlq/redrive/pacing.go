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

// findRoomOrPause returns the first target in the queue that has room, and for how many records. If there is none, it
// pauses, and the room is 0.
func (r *redriver) findRoomOrPause(ctx context.Context) (target string, room int, err error) {
	var pauses []time.Duration
	isFull := map[string]bool{}
	for _, c := range r.queue.waiting {
		target = c.dead.source.Target
		if isFull[target] {
			continue
		}

		room, pause := r.findRoom(ctx, r.targets[target])
		if err := ctx.Err(); err != nil || room > 0 { // a pacer takes that error for an unreadable group
			return target, room, err
		}
		isFull[target] = true
		pauses = append(pauses, pause)
	}
	return "", 0, contexts.Sleep(ctx, slices.Min(pauses))
}

// findRoom returns how many records the next batch for a target may have, or else when to ask again.
func (r *redriver) findRoom(ctx context.Context, target *targetTopic) (room int, pause time.Duration) {
	switch {
	case r.DryRun || target == nil:
		return MaxBatchRecords, 0
	case r.Rate > 0:
		return min(r.maxBatchSize, r.Rate), 0
	}

	room = r.maxBatchSize
	announced := int(r.countAnnouncedCopies(target))
	for _, pacer := range target.pacers {
		if pacer.Obstacle != "" {
			continue
		}
		roomInGroup := pacer.Room(ctx) - announced
		if pacer.Obstacle != "" {
			continue
		}
		if roomInGroup <= 0 {
			return 0, pacer.Pause()
		}
		room = min(room, roomInGroup)
	}

	if ctx.Err() == nil {
		r.reportUnpacedGroups(target)
	}
	return room, 0
}

// startPacers looks at the share groups that receive a batch, and reports whether a new one can set the pace.
func (r *redriver) startPacers(ctx context.Context, target *targetTopic, batch []*candidate) (hasStarted bool, err error) {
	if r.Rate > 0 || r.sendsRounds {
		return false, nil
	}

	for _, group := range r.findShareGroupsOf(target, batch) {
		switch {
		case target.pacers[group] != nil:
		case r.IsPaused != nil && r.IsPaused(ctx, group):
			target.pacers[group] = &pace.Pacer{Obstacle: pace.Paused}
		default:
			target.pacers[group] = pace.Start(ctx, r.client, group, target.topic, r.newCopyCounter(target))
			hasStarted = hasStarted || target.pacers[group].Obstacle == ""
		}
	}
	if err := ctx.Err(); err != nil {
		return false, err
	}

	r.reportUnpacedGroups(target)
	return hasStarted, nil
}

func (r *redriver) newCopyCounter(target *targetTopic) pace.CountCopies {
	return func(partition int32, from int64) int64 {
		return r.catalog.countCopies(topicPartition{topic: target.id, partition: partition}, from)
	}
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
