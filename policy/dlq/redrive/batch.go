package redrive

import (
	"context"
	"errors"
	"math"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/internal/util/username"
	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/dlq/internal/copies"
	"github.com/ackproxy/ackproxy/policy/dlq/internal/produce"
	"github.com/ackproxy/ackproxy/policy/dlq/internal/requestsize"
	"github.com/ackproxy/ackproxy/policy/dlq/letter"
)

// This file checks candidates against their target, and forms a batch of those that pass.

// batchChecks has what the records of one batch mean for each other.
type batchChecks struct {
	versions map[uint64]int64 // see keyVersions.checkSupersededElseMarkChosen
}

// newBatchChecks reads the newest values of compacted targets.
func (r *redriver) newBatchChecks(ctx context.Context) (batchChecks, error) {
	for _, t := range r.targets {
		if t != nil && t.keys != nil {
			if err := t.keys.scanNewTargetRecords(ctx, r.client, r.Scanning); err != nil {
				return batchChecks{}, err
			}
		}
	}
	return batchChecks{versions: map[uint64]int64{}}, nil
}

// takeBatch takes up to size candidates for one target from the queue. It skips those that fail a check.
func (r *redriver) takeBatch(ctx context.Context, target string, size int) (batch []*candidate, err error) {
	checks, err := r.newBatchChecks(ctx)
	if err != nil {
		return nil, err
	}

	inBatch := map[indexKey]bool{}
	var rest []*candidate
	for _, c := range r.queue.waiting {
		if len(batch) == size || c.dead.source.Target != target || inBatch[c.key] {
			rest = append(rest, c)
			continue
		}

		isAccepted, err := r.checkTargetOrSkip(ctx, checks, c)
		if err != nil {
			return nil, err
		}
		if isAccepted {
			inBatch[c.key] = true
			batch = append(batch, c)
		}
	}

	r.queue.waiting = rest
	return batch, nil
}

// checkTargetOrSkip gives a candidate its copy. It counts the candidate as skipped if it has too many hops, would reach
// the wrong groups, or if its target is missing, would refuse it or has a newer value.
func (r *redriver) checkTargetOrSkip(ctx context.Context, checks batchChecks, c *candidate) (isAccepted bool, err error) {
	dead := c.dead
	skipped := &r.result.Skipped
	t := r.targets[dead.source.Target]
	switch {
	case r.MaxHops > 0 && dead.Hops > r.MaxHops:
		skipped.Hops++
		r.reportSkip(dead, SkipHops)
		return false, nil
	case t == nil:
		skipped.NoTopic++
		r.reportSkip(dead, SkipNoTopic)
		return false, nil
	}

	if err := r.loadReaders(ctx); err != nil {
		return false, err
	}
	r.askBeforeRefusing(ctx, dead, c.key)
	c.repeatingGroups = r.findRepeatingGroups(dead, r.index.states[c.key].groupBits)
	if r.skipIfWrongGroupsReceive(&r.result, dead, c.repeatingGroups) {
		return false, nil
	}

	if err := r.applyEdit(c); err != nil {
		return false, err
	}
	record := r.buildReplayRecord(t, c)
	codec, refusal := r.chooseCodecOrRefuse(ctx, t, c, record)
	switch {
	case refusal != nil && !produce.Refused(refusal) && !errors.Is(refusal, requestsize.ErrDropped):
		return false, refusal // an outage skips nothing
	case refusal != nil:
		skipped.Refused++
		r.reportSkip(dead, SkipRefused)
		r.reportRefused(dead, refusal)
		return false, nil
	case t.keys != nil && t.keys.checkSupersededElseMarkChosen(dead, checks.versions):
		skipped.Superseded++
		r.reportSkip(dead, SkipSuperseded)
		r.reportRefused(dead, ErrSuperseded)
		return false, nil
	}

	r.warnOfHiddenGroups(dead)
	c.copy = copies.Copy{Record: record, Codec: codec}
	c.refusal = nil
	return true, nil
}

func (r *redriver) reportRefused(dead *deadLetter, cause error) {
	if r.Refused != nil {
		r.Refused(r.catalog.deadLetterID(dead), cause)
	}
}

// countAllowedByLimit returns how many more records Options.Limit allows.
func (r *redriver) countAllowedByLimit() int {
	if r.Limit == 0 {
		return math.MaxInt
	}
	return r.Limit - int(r.result.Redriven)
}

// buildReplayRecord returns the record to produce for a candidate.
func (r *redriver) buildReplayRecord(t *targetTopic, c *candidate) *kgo.Record {
	dead := c.dead
	record := &kgo.Record{
		Topic:     t.name,
		Partition: t.partitionForSource(dead.Partition),
		Key:       dead.record.Key,
		Value:     dead.record.Value,
	}
	headers := r.headersOfCopy(dead)
	if c.editChecksum != 0 {
		record.Value = c.editedValue
		headers = letter.Edited(headers, username.Clean(r.User))
	}
	for _, h := range headers {
		record.Headers = append(record.Headers, kgo.RecordHeader(h))
	}
	return record
}

func (r *redriver) headersOfCopy(dead *deadLetter) []policy.RecordHeader {
	if r.sendsRounds {
		return letter.Retried(dead.headers, &dead.Info)
	}
	return letter.Redriven(dead.headers, &letter.Info{ID: r.catalog.deadLetterID(dead), Hops: dead.Hops})
}

// countReplayed updates the result and the index after a copy has arrived, or would have.
func (r *redriver) countReplayed(c *candidate) {
	dead := c.dead
	r.index.setFlagsIfPresent(&dead.source, flagReplayed)
	if r.onReplay != nil {
		r.onReplay(dead)
	}
	r.result.Redriven++
	r.result.To[dead.source.Target]++
	addGroups(&r.result.OtherGroups, dead.source.Target, c.repeatingGroups)
	addGroups(&r.result.AlsoFailedGroups, dead.source.Target, r.findUnselectedGroups(c))
	if dead.acceptedLate {
		r.result.AcceptedLate++
	}
	if dead.state() == stateScheduled {
		r.result.RedrivenScheduled++
	}

	lacksHeaders := dead.isFromBroker() && dead.payloadRank == 1
	if r.DryRun && lacksHeaders && dead.source.Topic != r.Reread { // after a real run, the advice would be too late
		r.warnOnce("Kafka's own dead letters lack the headers of their records: to replay the headers too, add --reread with the source topic")
	}
	if c.copy.Codec == kgo.CodecZstd {
		r.warnOnce("a record fits into " + dead.source.Target +
			" only with zstd, which stops readers without that codec: raise max.message.bytes of the topic to avoid it")
	}
}
