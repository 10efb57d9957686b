package redrive

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/internal/util/english"
	"github.com/ackproxy/ackproxy/internal/util/username"
	"github.com/ackproxy/ackproxy/policy/dlq/internal/copies"
	"github.com/ackproxy/ackproxy/policy/dlq/internal/history"
	"github.com/ackproxy/ackproxy/policy/dlq/internal/pace"
)

// This file sends the rounds of a route, as fast as its group takes them.

const (
	// groupPause is how soon a scheduler looks again at a group that is stopped, paused or behind.
	groupPause = 2 * time.Second
	// parkTime is how soon it looks again at a dead letter that it may not send, or that its target has refused.
	parkTime = 5 * time.Minute
	// minWatchDelay is how long a route waits for its next turn before that could lower its pace.
	minWatchDelay = time.Second
)

// dueLetter is a dead letter that has left its queue.
type dueLetter struct {
	queue  *dueQueue
	offset int64
	dead   *deadLetter
}

// sendOrPostpone sends one batch. A failure holds up only its route.
func (s *scheduler) sendOrPostpone(ctx context.Context, route *activeRoute) {
	route.usedAt = time.Now()
	room, err := s.findRoom(ctx, route)
	if room > 0 {
		err = s.sendBatch(ctx, route, min(room, s.run.maxBatchSize))
		route.watchAt = time.Now().Add(minWatchDelay)
	}
	if err != nil {
		s.log.warnOfFailure(ctx, "no retries are sent to "+route.Target, err)
		route.resumeAt = time.Now().Add(failurePause)
		delete(s.run.targets, route.Target)
	}
}

// watchWaitingRoutes lets the pacers of the routes that wait for their turn see when their groups have run dry.
func (s *scheduler) watchWaitingRoutes(ctx context.Context) {
	for _, route := range s.routes {
		if route.watchAt.IsZero() || time.Now().Before(route.watchAt) {
			continue
		}
		route.watchAt = time.Time{}
		if route.pacer != nil && route.isDue() && !route.pacer.IsIdle(ctx) {
			route.watchAt = time.Now().Add(max(time.Since(route.usedAt), minWatchDelay))
		}
	}
}

// findRoom sets the route's resumeAt if there is no room.
func (s *scheduler) findRoom(ctx context.Context, route *activeRoute) (room int, err error) {
	target, err := s.run.lookupTargetTopic(ctx, route.Target)
	if err != nil {
		return 0, err
	}
	if target == nil {
		return 0, errors.New("the topic does not exist")
	}

	groupState := pace.Paused
	if s.options.IsPaused == nil || !s.options.IsPaused(ctx, route.Group) {
		room, groupState = s.askPacer(ctx, route, target)
	}

	switch {
	case ctx.Err() != nil:
		return 0, ctx.Err()
	case groupState != "":
		route.pacer = nil
		route.waitCause = describeWait(route.Group, groupState)
		route.resumeAt = time.Now().Add(groupPause)
		return 0, nil
	case room <= 0:
		route.resumeAt = time.Now().Add(route.pacer.Pause())
	}

	route.waitCause = ""
	if time.Since(route.nextDue()) > maxOverdue/2 {
		route.waitCause = describeWait(route.Group, pace.Behind)
	}
	return room, nil
}

func (s *scheduler) askPacer(ctx context.Context, route *activeRoute, target *targetTopic) (room int, _ pace.Obstacle) {
	if route.pacer == nil || route.pacedTopic.id != target.id || route.pacedTopic.partitions != target.partitions {
		route.pacedTopic = target
		route.pacer = pace.Start(ctx, s.client(), route.Group, target.topic, s.run.newCopyCounter(target))
	}

	pacer := route.pacer
	if pacer.Obstacle == "" {
		room = pacer.Room(ctx) - int(s.run.countAnnouncedCopies(target))
	}
	if pacer.Obstacle == "" && !pacer.HasMembers() {
		return 0, pace.Stopped
	}
	return room, pacer.Obstacle
}

func describeWait(group string, state pace.Obstacle) string {
	name := english.Named("group", group)
	switch state {
	case pace.Behind:
		return name + " is behind, or paused"
	case pace.Unreadable:
		return "the brokers do not describe " + name
	}
	return name + " is " + string(state)
}

// sendBatch returns the dead letters that are not closed afterwards to their queues.
func (s *scheduler) sendBatch(ctx context.Context, route *activeRoute, size int) error {
	r := s.run
	r.index = newRecordIndex()
	r.queue = replayQueue{awaited: map[*history.Claim]*candidate{}}
	clear(s.refusals)

	batch, err := s.takeDueLetters(ctx, route, size)
	if err == nil {
		batch, err = s.postponeUnsettled(ctx, batch)
	}
	var sendable []dueLetter
	if err == nil {
		sendable, err = s.refuseFailedElsewhere(ctx, route, batch)
	}
	if err == nil {
		err = s.replay(ctx, sendable)
	}

	var refusals []history.Entry
	for _, due := range batch {
		r.catalog.setState(due.dead)
		switch {
		case due.dead.isClosed():
		case err != nil:
			due.queue.add(due.offset, time.Now())
		default:
			due.queue.add(due.offset, time.Now().Add(parkTime))
			refusals = s.appendNewRefusal(refusals, due.dead)
		}
	}
	if err != nil {
		return err
	}
	return r.saveHistoryEntries(ctx, refusals)
}

// takeDueLetters leaves out the dead letters that are deleted. After an error, it returns all that it has taken.
func (s *scheduler) takeDueLetters(ctx context.Context, route *activeRoute, size int) (batch []dueLetter, err error) {
	hasCurrentQueue := false
	for partition, queue := range route.queues {
		if !partition.isCurrent || queue.len() == 0 || time.Now().Before(queue.nextDue()) {
			continue
		}
		hasCurrentQueue = true

		letters, err := s.readLetters(ctx, route, partition, queue, queue.takeDue(size-len(batch)))
		batch = append(batch, letters...)
		if err != nil {
			return batch, err
		}
	}

	if !hasCurrentQueue {
		route.resumeAt = time.Now().Add(groupPause)
	}
	return batch, nil
}

func (s *scheduler) readLetters(
	ctx context.Context,
	route *activeRoute,
	partition *scheduledPartition,
	queue *dueQueue,
	offsets []int64,
) (letters []dueLetter, err error) {
	for bytesRead := 0; len(offsets) > 0 && bytesRead < maxQueuedBytes && err == nil; {
		cursor := newReadCommittedCursor(s.client(), partition.topic, partition.number, offsets[0], endOfNearOffsets(offsets))
		var records []*kgo.Record
		records, err = cursor.Read(ctx)

		for _, record := range records {
			if _, isWanted := slices.BinarySearch(offsets, record.Offset); !isWanted {
				continue
			}
			bytesRead += copies.MaxEncodedSize(record)
			if dead := s.parseDueLetter(route, record); dead != nil {
				letters = append(letters, dueLetter{queue: queue, offset: record.Offset, dead: dead})
			}
		}

		if err == nil {
			read, _ := slices.BinarySearch(offsets, max(cursor.Next, offsets[0]+1))
			offsets = offsets[read:]
		}
	}

	for _, offset := range offsets {
		queue.add(offset, time.Now())
	}
	if err != nil {
		return letters, fmt.Errorf("read %s: %w", partition.topic.Name, err)
	}
	return letters, nil
}

// endOfNearOffsets returns the end of the sorted offsets that are worth one fetch with the first.
func endOfNearOffsets(offsets []int64) int64 {
	const maxGap = 100
	last := offsets[0]
	for _, offset := range offsets {
		if offset-last > maxGap {
			break
		}
		last = offset
	}
	return last + 1
}

// parseDueLetter checks the route again, since an unclean leader election can give an offset to another dead letter.
func (s *scheduler) parseDueLetter(route *activeRoute, fetched *kgo.Record) *deadLetter {
	record := *fetched // which would keep its fetch response in memory
	record.Key = bytes.Clone(fetched.Key)
	record.Value = bytes.Clone(fetched.Value)
	record.Headers = nil
	for _, header := range fetched.Headers {
		record.Headers = append(record.Headers, kgo.RecordHeader{Key: strings.Clone(header.Key), Value: bytes.Clone(header.Value)})
	}

	dead := s.run.catalog.parseDeadLetter(&record, route.Target)
	if dead == nil || dead.ownRound() == (round{}) || s.findActiveRoute(dead) != route {
		return nil
	}

	dead.SourceTopic = "" // the configuration decides, and not the dead letter
	if dead.Topic != route.SourceTopic {
		dead.SourceTopic = route.SourceTopic
	}
	return dead
}

func (s *scheduler) replay(ctx context.Context, batch []dueLetter) error {
	r := s.run
	for _, due := range batch { // their topic may have been too new when they were first read
		r.catalog.limits.addLetter(due.dead, true)
	}
	if _, err := r.catalog.limits.readFromBrokers(ctx, r.client.Client); err != nil || len(batch) == 0 {
		return err
	}

	for _, due := range batch {
		key, _ := r.index.add(&due.dead.source)
		r.queue.waiting = append(r.queue.waiting,
			&candidate{dead: due.dead, key: key, closedAs: func() string { return s.judgeRound(due.dead) }})
	}
	if err := r.drainQueue(ctx); err != nil {
		return err
	}
	r.endUnwantedIntents(ctx)
	return nil
}

// judgeRound returns "" while a due dead letter should be sent. It is sent even if it is overdue, and so open.
func (s *scheduler) judgeRound(dead *deadLetter) (keepingState string) {
	s.run.catalog.setState(dead)
	if state := dead.state(); dead.acceptedLate || (state != stateOpen && state != stateScheduled) {
		return state
	}
	return ""
}

func (s *scheduler) appendNewRefusal(entries []history.Entry, dead *deadLetter) []history.Entry {
	refusal := s.refusals[dead.ID]
	if refusal == "" || s.run.catalog.schedule.refusals[dead.roundHash()] != "" {
		return entries
	}

	entry := dead.source
	entry.Kind = history.RoundRefused
	entry.Target = dead.dlqTopic
	entry.Group = dead.Group
	entry.Round = dead.roundOrigin()
	entry.Note = username.CleanText(refusal, history.MaxNoteBytes)
	return append(entries, entry)
}

func (dead *deadLetter) roundOrigin() history.RoundOrigin {
	return history.RoundOrigin{DLQTopic: dead.dlqTopic, Group: dead.Group}
}
