package demo

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/ackproxy/ackproxy/internal/util/contexts"
)

const (
	// stallTimeout is the longest time without a delivery while records are left. It is longer than a lock.
	stallTimeout = 60 * time.Second
	// checkEvery is the interval for asking the brokers whether all records are settled, once the members think so.
	checkEvery = 25 * time.Millisecond
	// trimEvery is the interval for deleting settled records. The brokers are then asked in any case.
	trimEvery = time.Second
	// retainedRecords is how many settled records stay in a partition. Their times tell the report what has arrived.
	retainedRecords = 10_000
)

// produceUntilSettled produces records and waits until the brokers have settled all of them.
func (d *demo) produceUntilSettled(ctx context.Context, stop <-chan struct{}) error {
	produced := make(chan struct{})
	defer func() { <-produced }()

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	go func() {
		defer close(produced)
		d.producer.run(ctx, stop)
	}()

	if d.Screen != nil {
		shown := make(chan struct{})
		defer func() { <-shown }()
		defer cancel()
		go func() {
			defer close(shown)
			d.Screen.redrawUntilDone(ctx, d.screenLines)
		}()
	}
	return d.waitUntilSettled(ctx, stop, produced)
}

// waitUntilSettled waits for the end. allProduced is closed when no more records come.
func (d *demo) waitUntilSettled(ctx context.Context, stop <-chan struct{}, allProduced <-chan struct{}) error {
	over := allProduced
	if !d.Once {
		over = stop
	}

	last := int64(-1)
	progress := time.Now()
	trimmed := time.Now()
	hasRules := !d.Once
	for contexts.Sleep(ctx, checkEvery) == nil {
		if err := d.producer.firstError(); err != nil {
			return err
		}
		if hasRules && isClosed(stop) { // a pause would keep the last records from being settled
			hasRules = false
			if err := d.env.files.resetRules(); err != nil {
				return err
			}
		}

		settled, deliveries := d.tally.progressCounts()
		produced := d.producer.produced.Load()
		ending := isClosed(over) && isClosed(allProduced)

		awaitsRecords := settled >= produced && !ending
		if hasRules || deliveries != last || awaitsRecords {
			last = deliveries
			progress = time.Now()
		}
		if time.Since(progress) > stallTimeout {
			return fmt.Errorf("nothing was delivered for %s, but not all records are settled (%d of %d)",
				stallTimeout, settled, produced)
		}

		trim := time.Since(trimmed) > trimEvery
		if !trim && (!ending || settled < produced) {
			continue
		}

		done, deletableBefore, err := d.queryAllSettled(ctx)
		if err == nil && trim {
			err = d.deleteOldRecords(ctx, deletableBefore)
			trimmed = time.Now()
		}
		if err != nil || (done && ending) {
			return errors.Join(err, d.producer.firstError())
		}
	}

	return fmt.Errorf("interrupted: %w", context.Cause(ctx))
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// queryAllSettled asks the brokers whether all produced records are settled.
func (d *demo) queryAllSettled(ctx context.Context) (all bool, deletableBefore kadm.Offsets, err error) {
	described, err := d.admin.DescribeShareGroupOffsets(ctx, group)
	if err == nil {
		err = errors.Join(described[group].Err, described[group].Offsets.Error())
	}
	if err != nil {
		return false, nil, fmt.Errorf("reading the progress of the group: %w", err)
	}

	all = true
	deletableBefore = kadm.Offsets{}
	for _, t := range d.sourceTopics() {
		for p := range t.partitions {
			end, ok := d.producer.endOffset(t.name, p)
			if !ok {
				continue
			}
			at, known := described[group].Offsets[t.name][p]
			all = all && known && at.StartOffset >= end
			if known && at.StartOffset > retainedRecords {
				deletableBefore.AddOffset(t.name, p, at.StartOffset-retainedRecords, -1)
			}
		}
	}

	return all, deletableBefore, nil
}

// deleteOldRecords deletes old settled records, and old dead letters, so that a long demo does not use more and more
// memory.
func (d *demo) deleteOldRecords(ctx context.Context, deletableBefore kadm.Offsets) error {
	if old := d.tally.snapshot().deadLetters - retainedDeadLetters; old > 0 {
		deletableBefore.AddOffset(dlqTopic, 0, old, -1)
	}

	d.env.addAuditTrimOffsets(deletableBefore)
	deleted, err := d.admin.DeleteRecords(ctx, deletableBefore)
	if err == nil {
		err = deleted.Error()
	}
	if err != nil {
		return fmt.Errorf("deleting settled records: %w", err)
	}
	return nil
}
