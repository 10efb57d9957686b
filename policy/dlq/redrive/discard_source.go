package redrive

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/ackproxy/ackproxy/policy"
)

// This file applies the filter of a discard to the source records of dead letters that lack their key, value or headers.

// mayMatchWithPayload reports whether a dead letter meets all conditions for which it has the fields.
func (f Filter) mayMatchWithPayload(dead *deadLetter, now time.Time) bool {
	return !slices.ContainsFunc(f.terms, func(t filterTerm) bool {
		isUnknown := t.needsPayload() && dead.lacksField(t.key)
		return !isUnknown && !t.match(dead, now)
	})
}

// trackIfFilterNeedsPayload counts a dead letter that the filter has passed over only for lack of a field.
func (d *discarder) trackIfFilterNeedsPayload(dead *deadLetter) {
	if dead.isClosed() || !d.onLetter.mayMatchWithPayload(dead, d.now) {
		return
	}

	d.result.Unchecked++
	if dead.source.Topic == d.Reread { // the copy leaves out all that points into the fetch response
		d.unchecked = append(d.unchecked, &deadLetter{Info: dead.Info, source: dead.source, dlqTopic: dead.dlqTopic})
	}
}

// addMatchesFromSource adds the unchecked dead letters whose record matches the filter.
func (d *discarder) addMatchesFromSource(ctx context.Context) error {
	if d.Reread == "" {
		return nil
	}

	source, err := openSourceTopic(ctx, d.client, d.Reread)
	if err != nil {
		return explainSourceError(d.Reread, err)
	}

	slices.SortFunc(d.unchecked, func(a, b *deadLetter) int {
		return cmp.Or(cmp.Compare(a.Partition, b.Partition), cmp.Compare(a.Offset, b.Offset))
	})

	reader := sourceReader{sourceTopic: source}
	for _, dead := range d.unchecked {
		reader.unread = append(reader.unread, newReference(dead, ""))
	}

	_, payloadFilter := d.Filter.splitByPayload()
	for _, dead := range d.unchecked {
		_, rec, reason, err := reader.readNext(ctx)
		if err != nil {
			return err
		}
		if reason != absenceNone {
			continue
		}

		d.result.Unchecked--
		payload := new(*dead)
		payload.Key = string(rec.Key)
		payload.record = rec
		payload.payloadRank = rankComplete
		for _, h := range rec.Headers {
			payload.headers = append(payload.headers, policy.RecordHeader(h))
		}
		if payloadFilter.matchesDeadLetter(payload, d.now) {
			d.result.Filtered--
			d.matching = append(d.matching, dead.failure())
		}
	}

	return nil
}
