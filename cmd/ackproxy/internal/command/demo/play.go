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
	// stalled is the longest time without a delivery while records are left. It is longer than a lock.
	stalled = 60 * time.Second
	// checkEvery is the interval for asking the brokers whether all records are settled, once the members think so.
	checkEvery = 25 * time.Millisecond
	// trimEvery is the interval for deleting settled records. The brokers are then asked in any case.
	trimEvery = time.Second
	// keptRecords is how many settled records stay in a partition. Their times tell the report what has arrived.
	keptRecords = 10_000
)

// play produces records and waits until the brokers have settled all of them.
func (d *demo) play(ctx context.Context, stop <-chan struct{}) error {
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
			d.Screen.follow(ctx, d.frame)
		}()
	}
	return d.watch(ctx, stop, produced)
}

// watch waits for the end. all is closed when no more records come.
func (d *demo) watch(ctx context.Context, stop <-chan struct{}, all <-chan struct{}) error {
	over := all
	if !d.Once {
		over = stop
	}
	last := int64(-1)
	progress := time.Now()
	trimmed := time.Now()
	hasRules := !d.Once
	for contexts.Sleep(ctx, checkEvery) == nil {
		if err := d.producer.failure(); err != nil {
			return err
		}
		if hasRules && ended(stop) { // a pause would keep the last records from being settled
			hasRules = false
			if err := d.stage.files.resetRules(); err != nil {
				return err
			}
		}
		settled, deliveries := d.tally.finished()
		produced := d.producer.produced.Load()
		ending := ended(over) && ended(all)
		awaitsRecords := settled >= produced && !ending
		if hasRules || deliveries != last || awaitsRecords {
			last = deliveries
			progress = time.Now()
		}
		if time.Since(progress) > stalled {
			return fmt.Errorf("nothing was delivered for %s, but not all records are settled (%d of %d)", stalled, settled, produced)
		}
		trim := time.Since(trimmed) > trimEvery
		if !trim && (!ending || settled < produced) {
			continue
		}
		done, through, err := d.settled(ctx)
		if err == nil && trim {
			err = d.trim(ctx, through)
			trimmed = time.Now()
		}
		if err != nil || done && ending {
			return errors.Join(err, d.producer.failure())
		}
	}
	return fmt.Errorf("interrupted: %w", context.Cause(ctx))
}

func ended(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// settled asks the brokers whether all produced records are settled. through has the offsets before which records
// can be deleted.
func (d *demo) settled(ctx context.Context) (all bool, through kadm.Offsets, err error) {
	described, err := d.admin.DescribeShareGroupOffsets(ctx, group)
	if err == nil {
		err = errors.Join(described[group].Err, described[group].Offsets.Error())
	}
	if err != nil {
		return false, nil, fmt.Errorf("reading the progress of the group: %w", err)
	}
	all = true
	through = kadm.Offsets{}
	for _, t := range d.topics() {
		for p := range t.partitions {
			end, ok := d.producer.end(t.name, p)
			if !ok {
				continue
			}
			at, known := described[group].Offsets[t.name][p]
			all = all && known && at.StartOffset >= end
			if known && at.StartOffset > keptRecords {
				through.AddOffset(t.name, p, at.StartOffset-keptRecords, -1)
			}
		}
	}
	return all, through, nil
}

// trim deletes old settled records, and old dead letters, so that a long demo does not use more and more memory.
func (d *demo) trim(ctx context.Context, through kadm.Offsets) error {
	if old := d.tally.snapshot().letters - keptLetters; old > 0 {
		through.AddOffset(dlqTopic, 0, old, -1)
	}
	d.stage.oldLines(through)
	deleted, err := d.admin.DeleteRecords(ctx, through)
	if err == nil {
		err = deleted.Error()
	}
	if err != nil {
		return fmt.Errorf("deleting settled records: %w", err)
	}
	return nil
}
