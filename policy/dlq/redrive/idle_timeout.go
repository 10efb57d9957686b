package redrive

import (
	"context"
	"errors"
	"fmt"
	"time"
)

var errIdle = fmt.Errorf("nothing has arrived from the brokers: %w", context.DeadlineExceeded)

// runUntilIdle runs step for as long as it makes progress, however far away the brokers are. It cancels step and returns
// errIdle once step has not called onProgress for timeout. A timeout of 0 means no limit.
func runUntilIdle(
	ctx context.Context,
	timeout time.Duration,
	step func(ctx context.Context, onProgress func()) error,
) error {
	if timeout == 0 {
		return step(ctx, func() {})
	}

	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	timer := time.AfterFunc(timeout, func() { cancel(errIdle) })
	defer timer.Stop()

	err := step(ctx, func() { timer.Reset(timeout) })
	if err != nil && errors.Is(context.Cause(ctx), errIdle) {
		return errIdle
	}
	return err
}
