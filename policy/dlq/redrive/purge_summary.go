package redrive

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
	"time"
)

// This file turns the plan of a purge into its result.

// maxCopyTopics bounds the topics that a writer of dead letters can make up.
const maxCopyTopics = 1000

func (p *purger) summarizePlan() PurgeResult {
	result := PurgeResult{
		Topic:             p.Topic,
		DryRun:            p.DryRun,
		Unchecked:         p.unchecked,
		BehindTransaction: p.behindTransaction,
		SegmentMs:         p.positiveConfig("segment.ms"),
		RetentionMs:       p.positiveConfig("retention.ms"),
	}

	copiesIn := map[string]bool{}
	for partition, record := range p.allRecords() {
		switch record.outcome {
		case deleteLetter:
			dead := p.catalog.judge(record.failure)
			result.countDeleted(&dead)
			if len(copiesIn) < maxCopyTopics {
				copiesIn[dead.source.Topic] = true
				for _, topic := range dead.replayedTo {
					copiesIn[topic] = true
				}
			}
		case keepNotClosed:
			dead := p.catalog.judge(record.failure)
			result.countNotClosed(&dead, record.matches && p.onState.matchesDeadLetter(&dead, p.now))
		default:
			result.countOutcome(record.outcome)
		}

		if partition.isPurged && record.outcome.isKept() && record.kind != kindNote {
			result.Moved++
			result.OldestMoved = earlier(result.OldestMoved, time.UnixMilli(min(max(record.writtenAtMs, 0), p.now.UnixMilli())).UTC())
		}
	}
	delete(copiesIn, p.Topic) // the source of dead letters that name none
	result.CopiesIn = slices.Sorted(maps.Keys(copiesIn))

	for _, partition := range p.partitions {
		if partition.isPurged {
			result.Partitions++
		}
	}
	result.RewriteAfter = p.findRewriteTime(result.SegmentMs)
	return result
}

func (r *PurgeResult) countDeleted(dead *deadLetter) {
	r.Deleted++
	switch dead.state() {
	case stateReplayed:
		r.Replayed++
	case stateDiscarded:
		r.Discarded++
	case stateAccepted:
		r.Accepted++
	}
}

func (r *PurgeResult) countNotClosed(dead *deadLetter, matches bool) {
	switch dead.state() {
	case stateUnconfirmed:
		r.Kept.Unconfirmed++
	case stateScheduled:
		r.Kept.Scheduled++
	default:
		r.Kept.Open++
	}
	if matches {
		r.MatchingNotClosed++
	}
}

func (r *PurgeResult) countOutcome(outcome purgeOutcome) {
	switch outcome {
	case deleteDuplicate:
		r.Duplicates++
	case keepFiltered:
		r.Kept.Filtered++
	case keepOnlyPayload:
		r.Kept.OnlyPayload++
	case keepHigherCount:
		r.Kept.HigherCount++
	case keepOtherRecord:
		r.Kept.OtherRecords++
	}
}

// defaultSegmentAge is Kafka's default for segment.ms.
const defaultSegmentAge = 7 * 24 * time.Hour

// findRewriteTime returns from when a write makes the brokers close every file with a deleted dead letter, or zero if the
// writes of this purge do. A broker removes only closed files. It closes one for a record whose timestamp is segment.ms
// after the timestamp of the file's first record, which can be any record up to the deleted one.
func (p *purger) findRewriteTime(segmentMs int64) time.Time {
	var newestMs int64
	for _, partition := range p.partitions {
		var newestSoFarMs int64
		for i := range partition.records {
			record := &partition.records[i]
			newestSoFarMs = max(newestSoFarMs, record.writtenAtMs)
			if record.outcome == deleteLetter {
				newestMs = max(newestMs, newestSoFarMs)
			}
		}
	}

	const maxMs = 100 * 365 * 24 * int64(time.Hour/time.Millisecond) // JSON has no years after 9999
	newestMs = min(newestMs, p.now.UnixMilli()+maxMs)
	at := time.UnixMilli(newestMs + min(cmp.Or(segmentMs, defaultSegmentAge.Milliseconds()), maxMs))
	if newestMs == 0 || at.Before(p.now) {
		return time.Time{}
	}
	return at.UTC()
}

func (p *purger) positiveConfig(key string) int64 {
	value, _ := strconv.ParseInt(p.topics[0].configs[key], 10, 64)
	return max(value, 0)
}
