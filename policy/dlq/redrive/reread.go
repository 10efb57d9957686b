package redrive

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/internal/util/english"
	"github.com/ackproxy/ackproxy/internal/util/ranges"
	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/dlq/internal/copies"
	"github.com/ackproxy/ackproxy/policy/dlq/letter"
)

// sourceReplayer replays records from their source topic.
type sourceReplayer struct {
	*redriver
	source                         *sourceTopic
	referenceFilter, payloadFilter Filter

	references []sourceRecordRef
	absent     map[absentKey]*ranges.Set
	ambiguous  map[sourceRecord][]ambiguousReplay // by position alone

	newerRecords int // selected records that are newer than their failure
}

// replayFromSource replays the records of Options.Reread that the list or the dead letters refer to.
func (r *redriver) replayFromSource(ctx context.Context) error {
	source, err := openSourceTopic(ctx, r.client, r.Reread)
	if err != nil {
		return explainSourceError(r.Reread, err)
	}
	source.ignoreTimestamps = r.IgnoreTimestamps

	reader := &sourceReplayer{redriver: r, source: source, absent: map[absentKey]*ranges.Set{}}
	reader.ambiguous = map[sourceRecord][]ambiguousReplay{}
	reader.referenceFilter, reader.payloadFilter = r.Filter.splitByPayload()
	if err := reader.planReferences(ctx); err != nil {
		return err
	}

	err = reader.replayReferences(ctx)
	reader.reportAbsentRanges()
	if unnamed := reader.newerRecords - maxNamedNewerRecords; unnamed > 0 {
		r.warnOnce(fmt.Sprintf("%s %s", english.Count(unnamed, "more record"),
			english.OneOrMany(unnamed, "is newer than its failure", "are newer than their failure")))
	}
	if err != nil {
		return err
	}
	return reader.saveAbsentRangesToHistory(ctx)
}

// resetPlan drops what replayFromSource has planned. It keeps the replays, of which a dry run has no other record.
func (r *redriver) resetPlan() {
	for key, state := range r.index.states {
		state.flags &^= flagSelected
		state.payloadRank = 0
		r.index.states[key] = state
	}

	for _, t := range r.targets {
		if t != nil && t.keys != nil {
			t.keys = newKeyVersions(t, t.keys.expires)
		}
	}

	r.readers = nil // the next plan may have further topics
}

func (r *sourceReplayer) planReferences(ctx context.Context) error {
	if err := r.checkListBounds(); err != nil {
		return err
	}

	target, err := r.lookupTargetTopic(ctx, cmp.Or(r.To, r.Reread))
	if err != nil {
		return err
	}
	if err := r.loadCatalog(ctx, nil); err != nil {
		return err
	}
	if err := r.collectReferences(ctx); err != nil {
		return err
	}
	if target == nil || target.keys == nil {
		return nil
	}

	// A compacted target needs all keys in advance, and only the records have them.
	reader := sourceReader{sourceTopic: r.source, unread: r.references}
	for len(reader.unread) > 0 {
		ref, rec, reason, err := reader.readNext(ctx)
		if err != nil {
			return err
		}
		if reason == absenceNone && rec.Key != nil {
			target.keys.watchKey(r.buildDeadLetter(ref, rec))
		}
		if r.Scanning != nil {
			r.Scanning(int64(len(r.references)-len(reader.unread)), int64(len(r.references)))
		}
	}

	return nil
}

func (r *sourceReplayer) replayReferences(ctx context.Context) (err error) {
	reader := sourceReader{sourceTopic: r.source, unread: r.references}
	r.startRate()
	for len(reader.unread) > 0 && err == nil {
		err = r.enqueueNextRecord(ctx, &reader)
	}
	if err == nil {
		err = r.drainQueue(ctx)
	}

	r.result.Remaining = int64(len(reader.unread) + r.queue.len())
	if errors.Is(err, errLimitReached) {
		r.result.Remaining++
		err = nil
	}
	r.result.Read -= r.result.Remaining
	return err
}

func (r *sourceReplayer) enqueueNextRecord(ctx context.Context, reader *sourceReader) error {
	ref, rec, reason, err := reader.readNext(ctx)
	if err != nil {
		return err
	}
	if reason != absenceNone {
		r.countAbsentRecord(ref, reason)
		return ctx.Err()
	}

	dead := r.buildDeadLetter(ref, rec)
	if !r.filterFetchedRecord(ref, dead) {
		return ctx.Err()
	}
	if ref.origin.Value().topicID == "" && ref.checksum == 0 {
		r.warnOfUnverifiedIdentity()
	}
	r.warnIfNewerThanFailure(ref, rec)

	key, _ := r.index.add(&dead.source)
	c := &candidate{dead: dead, key: key, closedAs: func() string { return r.judgeSourceRecord(dead) }}
	if err := r.enqueue(ctx, c); err != nil {
		return err
	}
	return r.replayIfFull(ctx, copies.MaxEncodedSize(dead.record))
}

// judgeSourceRecord returns "" while a record of the source topic still needs its replay.
func (r *sourceReplayer) judgeSourceRecord(dead *deadLetter) (closedState string) {
	asListed := *dead // a reference without a group stands for every group
	asListed.record = nil
	asListed.Time = time.Time{}
	asListed.accepted = false // the reference was judged by the time of its failure
	asListed.discarded = r.catalog.isDiscarded(&asListed)
	asListed.dlqTopic = r.Topic
	asListed.replayedTo, _ = r.catalog.replays.find(dead.source, dead.Group)
	return r.closingState(&asListed)
}

// filterFetchedRecord applies the conditions that need the record itself, and counts a record that fails them.
func (r *sourceReplayer) filterFetchedRecord(ref sourceRecordRef, dead *deadLetter) (isSelected bool) {
	switch {
	case !r.payloadFilter.matchesDeadLetter(dead, r.now):
		r.result.Filtered++
	case r.wasReplayedWithoutID(ref, dead.source.Checksum):
		r.result.Duplicates++
	default:
		return true
	}
	return false
}

func (r *sourceReplayer) warnOfUnverifiedIdentity() {
	remedy := "add --filter newer=AGE with the age of the topic"
	if r.Topic == "" {
		remedy = "remove the lines about the earlier topic"
	}
	r.warnOnce("without a topic id, the command cannot be sure that these offsets still have the records that failed: if " +
		r.Reread + " was recreated, " + remedy)
}

const maxNamedNewerRecords = 10

// warnIfNewerThanFailure refuses no record, because the clock of its producer may be ahead.
func (r *sourceReplayer) warnIfNewerThanFailure(ref sourceRecordRef, rec *kgo.Record) {
	isVerified := ref.checksum != 0 || ref.timestamp == rec.Timestamp.UnixMilli()
	if isVerified || !ref.failedBefore(rec) {
		return
	}

	r.newerRecords++
	if r.newerRecords <= maxNamedNewerRecords {
		r.warnOnce(fmt.Sprintf("%s/%d/%d is newer than its failure: unless a clock is wrong, it is not the record "+
			"that failed (an unclean leader election can reuse offsets)", r.Reread, ref.partition, ref.offset))
	}
}

// buildDeadLetter returns the dead letter that a proxy would have written. It copies the record, which would otherwise
// keep its whole fetch response in memory.
func (r *sourceReplayer) buildDeadLetter(ref sourceRecordRef, rec *kgo.Record) *deadLetter {
	original := &policy.Record{Timestamp: rec.Timestamp.UnixMilli()}
	for _, h := range rec.Headers {
		header := policy.RecordHeader{Key: strings.Clone(h.Key), Value: bytes.Clone(h.Value)}
		original.Headers = append(original.Headers, header)
	}
	facts := letter.Letter{
		Group:     ref.origin.Value().group,
		Topic:     r.Reread,
		TopicID:   r.source.topic.ID,
		Partition: ref.partition,
		Offset:    ref.offset,
		Time:      r.now,
		Payload:   letter.Refetched,
		Source:    original,
	}

	built := &kgo.Record{
		Partition: ref.partition,
		Offset:    ref.offset,
		Key:       bytes.Clone(rec.Key),
		Value:     bytes.Clone(rec.Value),
	}
	for _, h := range facts.Headers(letter.KIP1191) {
		built.Headers = append(built.Headers, kgo.RecordHeader(h))
	}

	dead := r.catalog.parseDeadLetter(built, r.To)
	dead.acceptedLate = ref.origin.Value().acceptedLate
	return dead
}
