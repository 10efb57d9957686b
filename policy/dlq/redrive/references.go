package redrive

import (
	"cmp"
	"context"
	"slices"
	"unique"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/dlq/internal/history"
	"github.com/ackproxy/ackproxy/policy/dlq/letter"
)

// sourceRecord identifies a record of Options.Reread.
type sourceRecord struct {
	offset    int64
	partition int32
	checksum  uint32 // covers the key and value that a broker has copied; 0: unknown
}

func (dead *deadLetter) sourceRecord() sourceRecord {
	return sourceRecord{offset: dead.Offset, partition: dead.Partition, checksum: dead.source.Checksum}
}

// sourceRecordRef points to a failed record in its source topic. It is small, because there may be millions.
type sourceRecordRef struct {
	sourceRecord
	failedAt  int64 // milliseconds since 1970; not positive: unknown
	timestamp int64 // the record's time, in milliseconds since 1970; not positive: unknown
	origin    unique.Handle[referenceOrigin]
}

// failedBefore reports whether a record is newer than the failure of the reference, beyond the usual skew of clocks.
func (ref sourceRecordRef) failedBefore(rec *kgo.Record) bool {
	return ref.failedAt > 0 && rec.Timestamp.UnixMilli() > ref.failedAt+producerClockSkew.Milliseconds()
}

// referenceOrigin has the facts that many references share.
type referenceOrigin struct {
	group         string
	topicID       string // empty: unknown
	excludedCause string // the value that Options.Include lacks; empty: the record may be replayed
	acceptedLate  bool
}

// isFromBroker reports whether Kafka's own DLQ has written the dead letter.
func (dead *deadLetter) isFromBroker() bool {
	namesTopic := func(h policy.RecordHeader) bool { return h.Key == "__dlq.errors.topic" }
	return dead.ID == "" && slices.ContainsFunc(dead.headers, namesTopic)
}

// needsSourceRecord reports whether the record of a dead letter is read from Options.Reread. That includes a broker's
// copy of a record, which lacks the record's headers. dead may be nil.
func (r *redriver) needsSourceRecord(dead *deadLetter) bool {
	if dead == nil || r.Reread == "" || dead.Version > letter.Version {
		return false
	}
	return dead.source.Topic == r.Reread && (dead.payloadRank == 0 || dead.isFromBroker())
}

// collectReferences finds the selected records that were not replayed yet, in the order of the source topic.
func (r *sourceReplayer) collectReferences(ctx context.Context) error {
	for i := range r.Records {
		r.addReferencesForRange(&r.Records[i])
	}
	if r.Topic != "" {
		if err := r.collectReferencesFromDLQ(ctx); err != nil {
			return err
		}
	}
	if slices.Contains(r.failedGroups[r.Reread], r.scope) {
		return r.groupNameInUseError()
	}

	if err := r.history.readFromStart(ctx, !r.DryRun, r.applyOrDeferHistoryEntry); err != nil {
		return err
	}

	r.dropUnwantedReferences()
	slices.SortStableFunc(r.references, func(a, b sourceRecordRef) int {
		return cmp.Or(cmp.Compare(a.partition, b.partition), cmp.Compare(a.offset, b.offset))
	})
	return nil
}

func (r *sourceReplayer) collectReferencesFromDLQ(ctx context.Context) error {
	deadLetters, err := r.listLetterSpans(ctx)
	if err != nil {
		return err
	}
	r.collected = deadLetters

	onLetter, onState := r.referenceFilter.splitByState()
	var found []foundReference
	err = deadLetters.forEachRemainingRecord(ctx, r.client, func(rec *kgo.Record) error {
		dead := r.catalog.parseDeadLetter(rec, r.To)
		if dead == nil {
			return nil
		}

		r.catalog.learn(dead)
		if dead.isNote() || dead.source.Topic != r.Reread {
			return nil
		}
		if dead.payloadRank > 0 {
			key, state, _ := r.index.lookupState(&dead.source)
			state.payloadRank = max(state.payloadRank, dead.payloadRank)
			r.index.states[key] = state
		}

		matches := r.needsSourceRecord(dead) && r.countIfFiltered(dead, onLetter)
		found = append(found, foundReference{failure: dead.failure(), matches: matches})
		return nil
	}, r.Scanning)
	if err != nil {
		return err
	}
	if deadLetters.hasLostRecords() {
		return errLettersMoved
	}
	if err := r.catalog.completeStates(ctx, r.client); err != nil {
		return err
	}

	for _, reference := range found {
		dead := r.catalog.judge(reference.failure)
		if reference.matches && r.countAndSelect(&dead, onState) {
			r.addReference(&dead, r.excludedCause(&dead))
		} else if r.needsReplay(&dead) { // its group repeats no work if another dead letter replays the record
			key, state := r.lookupReferenceState(newReference(&dead, ""))
			state.groupBits |= r.failedGroups.assignGroupBit(&dead)
			r.index.states[key] = state
		}
	}
	return nil
}

// foundReference is a dead letter of Options.Reread whose state is not known yet.
type foundReference struct {
	failure
	matches bool // it needs its source record, and the filter selects it, apart from the state
}

// countIfFiltered counts a dead letter or a listed record that a filter does not select, and reports whether it does.
func (r *sourceReplayer) countIfFiltered(dead *deadLetter, filter Filter) (matches bool) {
	switch {
	case filter.matchesDeadLetter(dead, r.now):
		return true
	case filter.willMatchWhenOlder(dead, r.now):
		r.result.Younger++
	default:
		r.result.Read++
		r.result.Filtered++
	}
	return false
}

// countAndSelect counts a dead letter or a listed record, and reports whether the filter selects it for a replay.
func (r *sourceReplayer) countAndSelect(dead *deadLetter, filter Filter) (isSelected bool) {
	if !r.countIfFiltered(dead, filter) {
		return false
	}

	r.result.Read++
	state := r.closingState(dead)
	r.result.countClosed(state)
	return state == ""
}

func newReference(dead *deadLetter, excludedCause string) sourceRecordRef {
	return sourceRecordRef{
		sourceRecord: dead.sourceRecord(),
		failedAt:     dead.Time.UnixMilli(),
		timestamp:    dead.Timestamp.UnixMilli(),
		origin: unique.Make(referenceOrigin{
			group:         dead.Group,
			topicID:       dead.source.TopicID,
			excludedCause: excludedCause,
			acceptedLate:  dead.acceptedLate,
		}),
	}
}

func (r *sourceReplayer) addReference(dead *deadLetter, excludedCause string) {
	ref := newReference(dead, excludedCause)
	r.references = append(r.references, ref)

	key, state := r.lookupReferenceState(ref)
	group := r.failedGroups.assignGroupBit(dead)
	state.flags |= flagSelected
	state.groupBits |= group
	state.selectedGroupBits |= group
	r.index.states[key] = state
}

// lookupReferenceState looks up a reference in the index. A reference with neither a topic id nor a checksum means the
// present topic, so that the replays of an earlier topic with the same name do not hide its record.
func (r *sourceReplayer) lookupReferenceState(ref sourceRecordRef) (indexKey, recordState) {
	entry := history.Entry{
		Topic:     r.Reread,
		TopicID:   ref.origin.Value().topicID,
		Partition: ref.partition,
		Offset:    ref.offset,
		Checksum:  ref.checksum,
		Target:    cmp.Or(r.To, r.Reread),
	}

	if entry.TopicID == "" && entry.Checksum == 0 {
		entry.TopicID = r.source.id
	}

	key, state, _ := r.index.lookupState(&entry)
	return key, state
}

// dropUnwantedReferences counts and removes the references that were replayed already, or that need Options.Include.
func (r *sourceReplayer) dropUnwantedReferences() {
	wanted := r.references[:0]
	for _, ref := range r.references {
		_, state := r.lookupReferenceState(ref)
		switch cause := ref.origin.Value().excludedCause; {
		case state.flags&flagReplayed != 0, r.wasReplayedFromOldTopic(ref):
			r.result.Duplicates++
		case cause != "":
			r.result.countSkippedAsUncertain(cause, 1)
			r.reportSkippedReference(ref, SkipUncertain)
		default:
			wanted = append(wanted, ref)
		}
	}

	r.references = wanted
	r.selectedRecords += int64(len(wanted))
}
