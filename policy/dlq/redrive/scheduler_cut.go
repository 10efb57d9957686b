package redrive

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/policy/dlq/internal/history"
	"github.com/ackproxy/ackproxy/policy/dlq/letter"
)

// A scheduler cuts each partition of a scheduled topic before its oldest dead letter that is not closed. Whatever stops
// the cut for long is open or unconfirmed, and so raises an alert.

const (
	cutInterval = 10 * time.Minute
	// minRoundAge keeps a closed round as evidence about its group's delivery limit.
	minRoundAge = higherCountWindow
	// maxCutRecords lets rounds be sent between two cuts.
	maxCutRecords = 20_000
)

var errEndOfCut = errors.New("the record stays")

func (s *scheduler) cutClosedRounds(ctx context.Context) (err error) {
	s.cutAt = time.Now()
	if len(s.partitions) == 0 {
		return nil
	}
	if err := s.run.readNewHistory(ctx); err != nil {
		return err
	}

	for _, partition := range s.partitions {
		if partition.isCurrent {
			err = errors.Join(err, s.cutPartition(ctx, partition))
		}
	}
	return err
}

func (s *scheduler) cutPartition(ctx context.Context, partition *scheduledPartition) error {
	var notes []history.Entry
	var end int64
	records := 0

	cursor := newReadCommittedCursor(s.client(), partition.topic, partition.number, 0, partition.next)
	err := cursor.Each(ctx, func(record *kgo.Record) error {
		dead := s.run.catalog.parseDeadLetter(record, "")
		if records == maxCutRecords || !mayCut(dead) {
			return errEndOfCut
		}
		if dead != nil && dead.isNote() { // its dead letter may be behind it, or in the dead-letter topic
			entry := dead.notedEntry()
			entry.Round = dead.roundOrigin()
			notes = append(notes, entry)
		}
		end = record.Offset + 1
		records++
		return nil
	})
	if err != nil && !errors.Is(err, errEndOfCut) {
		return fmt.Errorf("read %s: %w", partition.topic.Name, err)
	}
	if records == 0 {
		return nil
	}

	if err := s.run.saveHistoryEntries(ctx, notes); err != nil {
		return err
	}
	if err := cutPartition(ctx, s.client(), partition.topic, partition.number, end); err != nil {
		return err
	}
	s.forgetLetters(partition, end)
	if records == maxCutRecords {
		s.cutAt = time.Time{}
	}
	return nil
}

// mayCut takes a record that is no dead letter, too, since it would stop the cut without an alert.
func mayCut(dead *deadLetter) bool {
	if dead == nil {
		return true
	}
	// A discard finds a job whose round is running by that round's dead letter.
	mayBeRunning := len(dead.replayedTo) > 0 && time.Since(dead.Due).Abs() < minRoundAge
	isRecent := time.Since(dead.Time).Abs() < minRoundAge || mayBeRunning
	return dead.Version <= letter.Version && !isRecent && (dead.isNote() || dead.isClosed())
}
