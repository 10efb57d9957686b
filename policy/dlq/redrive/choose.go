package redrive

import (
	"context"
	"errors"
	"slices"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/policy/dlq/internal/requestsize"
	"github.com/ackproxy/ackproxy/policy/dlq/letter"
	"github.com/ackproxy/ackproxy/policy/dlq/produce"
)

// selection is what one transaction replays. It changes the state of the run only when it is committed.
type selection struct {
	letters  []*deadLetter
	records  []*kgo.Record              // one for each of letters
	codecs   []kgo.CompressionCodecType // one for each of records
	counts   Result
	skipped  []skip
	keys     map[indexKey]bool
	versions map[uint64]int64 // see keyVersions.checkSupersededOrClaim
	handled  int              // how many of the records that were read it covers; Options.Limit leaves out the rest
}

// skip is a dead letter that is reported by its id.
type skip struct {
	id  string
	why error
}

// newSelection returns an empty selection, after it has read the newest values of compacted targets.
func (r *run) newSelection(ctx context.Context) (*selection, error) {
	for _, t := range r.targets {
		if t != nil && t.keys != nil {
			if err := t.keys.update(ctx, r.client, r.Scanning); err != nil {
				return nil, err
			}
		}
	}
	sel := &selection{counts: Result{To: map[string]int{}}, keys: map[indexKey]bool{}, versions: map[uint64]int64{}}
	return sel, nil
}

// choose selects the records to produce, out of the records that were read from the dead-letter topic.
func (r *run) choose(ctx context.Context, read []*kgo.Record) (*selection, error) {
	sel, err := r.newSelection(ctx)
	if err != nil {
		return nil, err
	}

	for _, rec := range read {
		if r.reachesLimit(len(sel.records)) {
			break
		}
		sel.handled++

		l := r.catalog.read(rec, r.To)
		if r.isReference(l) && !r.fallbacks[l.sourceRecord()] { // replayFromSource has counted it
			continue
		}

		sel.counts.Read++
		switch {
		case l == nil:
			sel.counts.Skipped.NoLetter++
		case l.Version > letter.Version:
			sel.counts.Skipped.Newer++
		default:
			if err := r.judge(ctx, sel, l); err != nil {
				return nil, err
			}
		}
	}
	return sel, nil
}

// reachesLimit reports whether Options.Limit allows no more records after the pending records.
func (r *run) reachesLimit(pending int) bool {
	return r.Limit > 0 && r.result.Redriven+int64(pending) >= int64(r.Limit)
}

// needsReplay reports whether neither an Accept nor a discard has cancelled a dead letter.
func (r *run) needsReplay(l *deadLetter) bool {
	return !l.accepted && (!l.discarded || slices.Contains(r.Include, IncludeDiscarded))
}

// holdOffset keeps the committed offset at a dead letter whose fuller duplicate is still to come. The limit may end
// the run before that duplicate, and the filter may select the record only by this dead letter.
func (r *run) holdOffset(rec *kgo.Record) {
	_, held := r.heldOffsets[rec.Partition]
	if !held && r.Limit > 0 && r.history.writable {
		r.heldOffsets[rec.Partition] = rec.Offset
	}
}

// judge counts a dead letter, and selects it if it is the one that replays its record. That is the fullest one, even if the filter has selected the record by another.
func (r *run) judge(ctx context.Context, sel *selection, l *deadLetter) error {
	key, s, _ := r.index.find(&l.source)
	due := s.flags&(selected|returned) == selected && !sel.keys[key] && l.rank >= s.rank
	switch counts := &sel.counts; {
	case !due && !r.Filter.selects(l, r.now):
		counts.Filtered++
	case !due && l.accepted:
		counts.Accepted++
	case !due && !r.needsReplay(l):
		counts.Discarded++
	case !due:
		counts.Duplicates++
		if s.flags&returned == 0 && !sel.keys[key] {
			r.holdOffset(l.record)
		}
	case l.rank == 0:
		counts.skipWithoutPayload(l.Topic, 1)
	default:
		return r.selectRecord(ctx, sel, l, key)
	}
	return nil
}

// selectRecord selects the record of a dead letter, unless it has too many hops, or its target is missing, would refuse
// it or has a newer value.
func (r *run) selectRecord(ctx context.Context, sel *selection, l *deadLetter, key indexKey) error {
	counts := &sel.counts
	t := r.targets[l.source.Target]
	switch {
	case r.tooManyHops(l):
		counts.Skipped.Hops++
		return nil
	case t == nil:
		counts.Skipped.NoTopic++
		return nil
	}

	record := r.again(t, l)
	codec, refusal := r.admit(ctx, t, l, record)
	switch {
	case refusal != nil && !produce.Refused(refusal) && !errors.Is(refusal, requestsize.ErrDropped): // an outage skips nothing
		return refusal
	case refusal != nil:
		counts.Skipped.Refused++
		sel.skipped = append(sel.skipped, skip{r.catalog.id(l), refusal})
	case t.keys != nil && t.keys.superseded(l, sel.versions):
		counts.Skipped.Superseded++
		sel.skipped = append(sel.skipped, skip{r.catalog.id(l), ErrSuperseded})
	default:
		counts.Redriven++
		if l.acceptedLate {
			counts.AcceptedLate++
		}
		counts.To[t.name]++
		sel.keys[key] = true
		sel.letters = append(sel.letters, l)
		sel.records = append(sel.records, record)
		sel.codecs = append(sel.codecs, codec)
	}
	return nil
}

func (r *run) tooManyHops(l *deadLetter) bool { return r.MaxHops > 0 && l.Hops > r.MaxHops }

// again returns the record to produce for a dead letter.
func (r *run) again(t *target, l *deadLetter) *kgo.Record {
	again := &kgo.Record{Topic: t.name, Partition: t.partition(l.Partition), Key: l.record.Key, Value: l.record.Value}
	for _, h := range letter.Redriven(l.headers, &letter.Info{ID: r.catalog.id(l), Hops: l.Hops}) {
		again.Headers = append(again.Headers, kgo.RecordHeader(h))
	}
	return again
}

// applyCommittedSelection updates the result and the index after a selection was replayed.
func (r *run) committed(sel *selection) {
	r.result.add(&sel.counts)
	for _, l := range sel.letters {
		r.bystanders.add(l, r.index.mark(&l.source, returned).groups)
		lacksHeaders := l.isFromBroker() && l.rank == 1
		if r.DryRun && lacksHeaders && l.source.Topic != r.Reread { // after a real run, the advice would be too late
			r.warn("Kafka's own dead letters lack the headers of their records: to replay the headers too, add --reread with the source topic")
		}
	}
	for i, codec := range sel.codecs {
		if codec == kgo.CodecZstd {
			r.warn("a record fits into " + sel.records[i].Topic + " only with zstd, which stops readers without that codec: raise max.message.bytes of the topic to avoid it")
		}
	}
	for _, s := range sel.skipped {
		if r.Refused != nil {
			r.Refused(s.id, s.why)
		}
	}
}
