package redrive

import (
	"cmp"
	"context"
	"maps"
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
	checksum  uint32 // of the key and value that a broker has copied; 0: unknown
}

func (l *deadLetter) sourceRecord() sourceRecord {
	return sourceRecord{offset: l.Offset, partition: l.Partition, checksum: l.source.Checksum}
}

// reference points to a failed record in its source topic. It is small, because there may be millions.
type reference struct {
	sourceRecord
	failedAt  int64 // milliseconds since 1970; not positive: unknown
	timestamp int64 // of the record, in milliseconds since 1970; not positive: unknown
	origin    unique.Handle[origin]
}

// origin has the facts that many references share.
type origin struct {
	group         string
	topicID       string // empty: unknown
	excludedCause string // the value that Options.Include lacks; empty: the record may be replayed
	acceptedLate  bool
}

// isFromBroker reports whether Kafka's own DLQ has written the dead letter.
func (l *deadLetter) isFromBroker() bool {
	namesTopic := func(h policy.RecordHeader) bool { return h.Key == "__dlq.errors.topic" }
	return l.ID == "" && slices.ContainsFunc(l.headers, namesTopic)
}

// isReference reports whether the record of a dead letter is read from Options.Reread. That includes a broker's copy of
// a record, which lacks the record's headers. l may be nil.
func (r *run) isReference(l *deadLetter) bool {
	if l == nil || r.Reread == "" || l.Version > letter.Version {
		return false
	}
	return l.source.Topic == r.Reread && (l.rank == 0 || l.isFromBroker())
}

// collectReferences finds the selected records that were not replayed yet, in the order of the source topic.
func (r *rereader) collectReferences(ctx context.Context) error {
	for i := range r.Records {
		r.collectRange(&r.Records[i])
	}
	if r.Topic != "" {
		if err := r.collectDeadLetters(ctx); err != nil {
			return err
		}
	}
	if groups := r.bystanders[r.Reread]; groups != nil && slices.Contains(groups.names, r.scope) {
		return r.scopeIsTaken()
	}

	r.history.next = 0
	if err := r.history.catchUp(ctx, !r.DryRun, r.applyOrDefer); err != nil {
		return err
	}
	if err := r.markLegacyReturns(ctx); err != nil {
		return err
	}

	r.dropUnwantedReferences()
	slices.SortStableFunc(r.references, func(a, b reference) int {
		return cmp.Or(cmp.Compare(a.partition, b.partition), cmp.Compare(a.offset, b.offset))
	})
	return nil
}

// collectDeadLetters reads the topic from its start, because runs without Options.Reread commit offsets past the dead
// letters that they skip.
func (r *rereader) collectDeadLetters(ctx context.Context) error {
	deadLetters, err := spans(ctx, r.client, r.Topic, nil)
	if err != nil {
		return err
	}
	if err := r.adoptLegacyPositions(ctx, deadLetters.copy()); err != nil {
		return err
	}
	r.collected = deadLetters

	return deadLetters.scan(ctx, r.client, func(rec *kgo.Record) error {
		l := r.catalog.read(rec, r.To)
		if l == nil || l.source.Topic != r.Reread {
			return nil
		}
		if l.rank > 0 {
			key, s, _ := r.index.find(&l.source)
			s.rank = max(s.rank, l.rank)
			r.index.states[key] = s
		}
		if r.isReference(l) && r.countAndSelect(l) {
			r.addReference(l, "")
		}
		return nil
	}, r.Scanning)
}

// countAndSelect counts a dead letter or a listed record, and reports whether the filter selects it for a replay.
func (r *rereader) countAndSelect(l *deadLetter) bool {
	if r.referenceFilter.selectsLater(l, r.now) {
		r.result.Younger++
		return false
	}

	r.result.Read++
	switch {
	case !r.referenceFilter.selects(l, r.now):
		r.result.Filtered++
	case l.accepted:
		r.result.Accepted++
	case !r.needsReplay(l):
		r.result.Discarded++
	default:
		return true
	}
	return false
}

func referenceTo(l *deadLetter, excludedCause string) reference {
	return reference{
		sourceRecord: l.sourceRecord(),
		failedAt:     l.Time.UnixMilli(),
		timestamp:    l.Timestamp.UnixMilli(),
		origin: unique.Make(origin{
			group: l.Group, topicID: l.source.TopicID, excludedCause: excludedCause, acceptedLate: l.acceptedLate,
		}),
	}
}

func (r *rereader) addReference(l *deadLetter, excludedCause string) {
	ref := referenceTo(l, excludedCause)
	r.references = append(r.references, ref)

	key, s := r.findState(ref)
	s.flags |= selected
	s.groups |= r.bystanders.bit(l)
	r.index.states[key] = s
}

// findState looks up a reference in the index. A reference with neither a topic id nor a checksum means the present
// topic, so that the replays of an earlier topic with the same name do not hide its record.
func (r *rereader) findState(ref reference) (indexKey, state) {
	entry := history.Entry{
		Topic: r.Reread, TopicID: ref.origin.Value().topicID, Partition: ref.partition, Offset: ref.offset,
		Checksum: ref.checksum, Target: cmp.Or(r.To, r.Reread),
	}
	if entry.TopicID == "" && entry.Checksum == 0 {
		entry.TopicID = r.source.id
	}
	key, s, _ := r.index.find(&entry)
	return key, s
}

// dropUnwantedReferences counts and removes the references that were replayed already, or that need Options.Include.
func (r *rereader) dropUnwantedReferences() {
	causes := map[string]bool{}
	wanted := r.references[:0]
	for _, ref := range r.references {
		_, s := r.findState(ref)
		switch cause := ref.origin.Value().excludedCause; {
		case s.flags&returned != 0, r.wasReplayedFromOldTopic(ref):
			r.result.Duplicates++
		case cause != "":
			r.result.Skipped.Uncertain++
			causes[cause] = true
		default:
			wanted = append(wanted, ref)
		}
	}
	r.references = wanted
	r.result.UncertainCauses = slices.Sorted(maps.Keys(causes))
}
