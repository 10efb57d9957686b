package audit

import (
	"context"
	"errors"
	"maps"
	"strings"
	"sync"
	"time"
	"unicode"
)

// minReportInterval is the shortest time between two reports of one kind.
const minReportInterval = 10 * time.Second

// ErrHandled matches an error for Config.OnError that the log has dealt with, such as a file that somebody has removed.
// Lines are still being written.
var ErrHandled = errors.New("the audit log continues")

type handledError struct{ error }

// Is makes the error match ErrHandled.
func (h handledError) Is(target error) bool { return target == ErrHandled }

// Unwrap returns what has happened.
func (h handledError) Unwrap() error { return h.error }

// errorReporter calls Config.OnError on a goroutine of its own, because standard error may block as standard output
// does.
type errorReporter struct {
	errs chan error
	stop chan struct{}
	done chan struct{}

	mu         sync.Mutex // guards reportedAt
	reportedAt map[string]time.Time
}

func newErrorReporter(onError func(error)) *errorReporter {
	r := &errorReporter{
		errs:       make(chan error, 64),
		stop:       make(chan struct{}),
		done:       make(chan struct{}),
		reportedAt: make(map[string]time.Time),
	}

	if onError == nil {
		onError = func(error) {}
	}

	go func() {
		defer close(r.done)
		for {
			select {
			case err := <-r.errs:
				onError(err)
			case <-r.stop:
				for len(r.errs) > 0 {
					onError(<-r.errs)
				}
				return
			}
		}
	}()
	return r
}

// reportAsync never waits. It drops the error if too many are queued.
func (r *errorReporter) reportAsync(err error) {
	select {
	case r.errs <- err:
	default:
	}
}

// reportThrottled is reportAsync for errors that may repeat. It passes on each text at most once in minReportInterval.
// Texts that differ only in numbers count as one.
func (r *errorReporter) reportThrottled(err error) {
	r.reportUnlessRepeated(strings.Map(dropDigit, err.Error()), err)
}

// reportUnlessRepeated reports an error, unless one with the same text was reported within minReportInterval.
func (r *errorReporter) reportUnlessRepeated(text string, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if time.Since(r.reportedAt[text]) < minReportInterval {
		return
	}
	maps.DeleteFunc(r.reportedAt, func(_ string, at time.Time) bool { return time.Since(at) >= minReportInterval })
	r.reportedAt[text] = time.Now()
	r.reportAsync(err)
}

func dropDigit(r rune) rune {
	if unicode.IsDigit(r) {
		return -1
	}
	return r
}

// close waits for the remaining calls until ctx ends.
func (r *errorReporter) close(ctx context.Context) {
	close(r.stop)
	select {
	case <-r.done:
	case <-ctx.Done():
	}
}
