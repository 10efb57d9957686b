package redrive

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/ackproxy/ackproxy/internal/kafka/kafkaread"
	"github.com/ackproxy/ackproxy/policy/dlq/internal/copies"
	"github.com/ackproxy/ackproxy/policy/dlq/internal/history"
)

// This file replays one batch: it announces the records in the history, sends their copies, and notes the result.

const (
	// firstBatchRounds is how many Produce requests the first batch has for one partition.
	firstBatchRounds = 20
	// batchDuration keeps intents short, so that other runs can tell an abandoned one.
	batchDuration = time.Second
)

// producer has the id and the next sequence numbers for a run's own intents.
type producer struct {
	id        int64
	sequences map[topicPartition]int32 // nil: there is no id yet
}

// shipment is a transfer with its candidates. Those that had arrived before the run took it over are nil.
type shipment struct {
	copies.Transfer
	candidates []*candidate
}

// replayNextBatch replays waiting candidates of one target, or waits until its groups have room.
func (r *redriver) replayNextBatch(ctx context.Context) error {
	targetName, room, err := r.findRoomOrPause(ctx)
	if err != nil || room == 0 {
		return err
	}
	batch, err := r.takeBatch(ctx, targetName, min(room, r.countAllowedByLimit()))
	if err != nil || len(batch) == 0 {
		return err
	}

	target := r.targets[targetName]
	hasStartedPacers, err := r.startPacers(ctx, target, batch)
	switch {
	case err != nil, hasStartedPacers && !r.DryRun:
		r.putBack(batch)
		return err
	case r.DryRun:
		for _, c := range batch {
			r.countReplayed(c)
		}
		return nil
	}

	shipments, err := r.announce(ctx, target, batch)
	if err != nil {
		r.putBack(batch)
		return err
	}

	startedAt := time.Now()
	err = r.ship(ctx, shipments)
	r.resizeBatches(shipments, time.Since(startedAt))
	return cmp.Or(err, r.waitForRateLimit(ctx))
}

func (r *redriver) putBack(candidates []*candidate) {
	r.queue.waiting = slices.Concat(candidates, r.queue.waiting)
}

// announce commits an intent for each partition that the batch is for.
func (r *redriver) announce(ctx context.Context, target *targetTopic, batch []*candidate) ([]*shipment, error) {
	if !target.isWritable {
		return nil, fmt.Errorf("topic %s: %w", target.name, kerr.TopicAuthorizationFailed)
	}
	if r.producer.sequences == nil {
		id, err := copies.NewProducerID(ctx, r.client)
		if err != nil {
			return nil, fmt.Errorf("get a producer id: %w", err)
		}
		r.producer = producer{id: id, sequences: map[topicPartition]int32{}}
	}
	if err := r.client.Retry(ctx, func() error { return r.client.Refresh(ctx, target.topic) }); err != nil {
		return nil, fmt.Errorf("topic %s: %w", target.name, err)
	}
	ends, err := r.client.Offsets(ctx, target.topic, kafkaread.End)
	if err != nil {
		return nil, fmt.Errorf("topic %s: %w", target.name, err)
	}

	shipments := r.planShipments(target, ends, batch)
	var entries []history.Entry
	for _, s := range shipments {
		entries = append(entries, s.Intent.Announce()...)
	}

	unfinishedCopies := r.countCopiesOfAllRuns(target)
	isTaken := func(c *candidate) bool { return r.findClosedState(c) != "" || r.findClaim(c) != nil }
	err = r.commitIf(ctx, entries, func() bool {
		hasRoom := !r.isPaced(target) || r.countCopiesOfAllRuns(target) <= unfinishedCopies
		return hasRoom && !slices.ContainsFunc(batch, isTaken)
	})
	if err != nil {
		r.producer = producer{} // the intents may exist all the same
		return nil, err
	}

	for _, s := range shipments {
		s.Intent = r.history.intents.Find(s.Intent)
		r.producer.sequences[topicPartition{topic: target.name, partition: s.Intent.Partition}] += int32(len(s.Copies))
	}
	return shipments, nil
}

func (r *redriver) planShipments(target *targetTopic, ends []int64, batch []*candidate) (shipments []*shipment) {
	byPartition := map[int32]*shipment{}
	for _, c := range batch {
		partition := c.copy.Record.Partition
		s := byPartition[partition]
		if s == nil {
			s = &shipment{}
			s.Topic = target.topic
			s.Intent = &history.Intent{
				Target:        target.name,
				TargetID:      target.id,
				Partition:     partition,
				StartOffset:   ends[partition],
				ProducerID:    r.producer.id,
				FirstSequence: r.producer.sequences[topicPartition{topic: target.name, partition: partition}],
			}
			byPartition[partition] = s
			shipments = append(shipments, s)
		}

		claim := &history.Claim{Entry: c.dead.source, IDHash: history.HashID(r.catalog.deadLetterID(c.dead))}
		claim.Entry.Group = r.scope
		claim.Entry.Value = r.Now().UnixMilli()
		claim.Entry.User = r.User
		claim.Entry.EditChecksum = c.editChecksum
		if r.sendsRounds {
			claim.Entry.Round = c.dead.roundOrigin()
		}
		claim.Entry.ForGroups = r.findServedGroups(c.dead)
		s.Intent.Claims = append(s.Intent.Claims, claim)
		s.Copies = append(s.Copies, c.copy)
		s.candidates = append(s.candidates, c)
	}
	return shipments
}

func (r *redriver) newSender() *copies.Sender {
	return &copies.Sender{
		Client:       r.client,
		Gate:         &r.gate,
		BatchRecords: r.BatchRecords,
		BatchBytes:   r.batchBytes,
		Renew:        r.renewLease,
	}
}

// ship sends the copies, and puts back the candidates that have not arrived. After an interrupt it goes on for a while,
// so that no other run has to take over.
func (r *redriver) ship(interruptible context.Context, shipments []*shipment) error {
	ctx, cancel := outlastInterrupt(interruptible)
	defer cancel()

	var transfers []*copies.Transfer
	for _, s := range shipments {
		transfers = append(transfers, &s.Transfer)
	}
	sendErr := r.newSender().Send(ctx, transfers)

	var results []history.Entry
	for _, s := range shipments {
		r.countShipment(s)
		if s.IsComplete() && !s.Intent.IsFinished {
			results = append(results, r.buildResultEntries(s)...)
		}
	}
	if err := cmp.Or(sendErr, r.saveHistoryEntries(ctx, results)); err != nil {
		return cmp.Or(interruptible.Err(), err)
	}

	for _, s := range shipments {
		if s.Refusal == nil {
			continue
		}
		if err := r.endIntent(ctx, s); err != nil {
			return err
		}
		if errors.Is(s.Refusal, kerr.InvalidTimestamp) { // the record is not at fault, and must not be skipped
			return fmt.Errorf("write to %s: %w", s.Topic.Name, s.Refusal)
		}
	}
	return interruptible.Err()
}

func (r *redriver) countShipment(s *shipment) {
	arrived := len(s.Offsets)
	for _, c := range s.candidates[:arrived] {
		if c != nil {
			r.countReplayed(c)
		}
	}
	if s.IsComplete() {
		return
	}

	r.producer = producer{} // its sequence numbers have a gap now
	isAboutRecord := s.Refusal != nil && !errors.Is(s.Refusal, copies.ErrSequenceLost)
	if c := s.candidates[arrived]; c != nil && isAboutRecord {
		c.refusal = s.Refusal
	}
	r.putBack(slices.DeleteFunc(slices.Clone(s.candidates[arrived:]), func(c *candidate) bool { return c == nil }))
}

// resizeBatches begins anew after a refusal, because each takes back the rest of its intent.
func (r *redriver) resizeBatches(shipments []*shipment, took time.Duration) {
	switch {
	case slices.ContainsFunc(shipments, func(s *shipment) bool { return s.Refusal != nil }):
		r.maxBatchSize = min(r.maxBatchSize, firstBatchRounds)
	case took < batchDuration/2:
		r.maxBatchSize = min(2*r.maxBatchSize, history.MaxIntentRecords)
	case took > batchDuration:
		r.maxBatchSize = max(r.maxBatchSize/2, r.BatchRecords)
	}
}

// buildResultEntries returns the entries that say where the copies are, and that end their intent.
func (r *redriver) buildResultEntries(s *shipment) (entries []history.Entry) {
	for i, offset := range s.Offsets {
		claim := s.Intent.Claims[i]
		if offset < 0 || claim == nil {
			continue
		}

		hops := "0" // leaves it to the copy's header
		if c := s.candidates[i]; c != nil && !r.sendsRounds {
			hops = strconv.Itoa(c.dead.Hops)
		}
		source := &claim.Entry
		if len(entries) == 0 || !continuesCopies(&entries[len(entries)-1], offset, hops, source) {
			entries = append(entries, history.Entry{
				Kind:      history.Copies,
				Topic:     s.Intent.Target,
				TopicID:   s.Intent.TargetID,
				Partition: s.Intent.Partition,
				Offset:    offset,
				Target:    hops,
				Round:     source.Round,
				Originals: history.Originals{Topic: source.Topic, TopicID: source.TopicID},
			})
		}

		last := &entries[len(entries)-1]
		last.Value++
		last.Originals.Append(history.Place{Partition: source.Partition, Offset: source.Offset})
	}
	return append(entries, s.Intent.Finish(len(s.Offsets))...)
}

func continuesCopies(entry *history.Entry, offset int64, hops string, source *history.Entry) bool {
	originals := &entry.Originals
	isSameTopic := originals.Topic == source.Topic && originals.TopicID == source.TopicID
	return entry.Offset+entry.Value == offset && entry.Target == hops && isSameTopic && !originals.IsFull()
}
