package redrive

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/ackproxy/ackproxy/policy/dlq/internal/history"
)

// This file replays one record with a corrected value.

// NotOneRecordError means that a run with Options.EditValue has sent nothing, because it has not selected one record.
type NotOneRecordError struct{ Records int64 }

// Error implements error.
func (e *NotOneRecordError) Error() string {
	return fmt.Sprintf("a corrected value is for exactly one open dead letter, but the filters select %d", e.Records)
}

// EditError means that Options.EditValue has refused a value.
type EditError struct{ Err error }

// Error implements error.
func (e *EditError) Error() string { return e.Err.Error() }

// Unwrap returns the error of Options.EditValue.
func (e *EditError) Unwrap() error { return e.Err }

// runWithEdit first finds the record, so that no dead letter which arrives meanwhile can get its value.
func runWithEdit(ctx context.Context, o Options) (Result, error) {
	var chosen history.Entry
	search := o
	search.DryRun = true
	search.EditValue = nil
	search.Limit = 0
	search.Warn = nil
	search.Progress = nil
	search.Unpaced = nil
	search.Refused = nil
	search.onSkip = nil
	search.onReplay = func(dead *deadLetter) { chosen = dead.source }

	found, err := runAttempts(ctx, search)
	if records := found.Redriven + found.Unsettled(); err == nil && records != 1 {
		err = &NotOneRecordError{Records: records}
	}
	if err != nil {
		return Result{Topic: found.Topic, Group: found.Group, DryRun: o.DryRun, To: map[string]int{}}, err
	}

	if found.Redriven == 0 { // the run says why it is skipped
		o.DryRun = true
	} else {
		o.Filter = o.Filter.with(func(dead *deadLetter) bool {
			source := &dead.source
			return source.Topic == chosen.Topic && source.Partition == chosen.Partition && source.Offset == chosen.Offset
		})
		o.Limit = 1 // a recreated topic has several records at one offset
	}
	result, err := runAttempts(ctx, o)
	result.DryRun = found.Redriven > 0 && o.DryRun
	result.Limited = false
	return result, err
}

// with returns a filter that has a further condition, which must not need the payload or the state.
func (f Filter) with(matches func(*deadLetter) bool) Filter {
	term := filterTerm{match: func(dead *deadLetter, _ time.Time) bool { return matches(dead) }}
	f.terms = slices.Concat([]filterTerm{term}, f.terms)
	return f
}

// applyEdit gives a candidate its corrected value, if the run has one.
func (r *redriver) applyEdit(c *candidate) error {
	if r.EditValue == nil || c.editChecksum != 0 {
		return nil
	}

	value, err := r.EditValue(c.dead.record.Value)
	if err != nil {
		return &EditError{Err: err}
	}
	c.editedValue = value
	c.editChecksum = checksumKeyAndValue(c.dead.record.Key, value)
	return nil
}
