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

// reportEvery is the shortest time between two reports of one kind.
const reportEvery = 10 * time.Second

// ErrHandled matches an error for Config.OnError that the log has dealt with, such as a file that somebody has removed.
// Lines are still being written.
var ErrHandled = errors.New("the audit log continues")

type handled struct{ error }

// Is makes the error match ErrHandled.
func (h handled) Is(target error) bool { return target == ErrHandled }

// Unwrap returns what has happened.
func (h handled) Unwrap() error { return h.error }

// reporter calls Config.OnError on a goroutine of its own, because standard error may block as standard output does.
type reporter struct {
	errs chan error
	stop chan struct{}
	done chan struct{}

	mu       sync.Mutex // guards reportedAt
	reported map[string]time.Time
}

func newReporter(onError func(error)) *reporter {
	r := &reporter{errs: make(chan error, 64), stop: make(chan struct{}), done: make(chan struct{}), reported: make(map[string]time.Time)}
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
func (r *reporter) report(err error) {
	select {
	case r.errs <- err:
	default:
	}
}

// throttled is reportAsync for errors that may repeat. It passes on each text at most once in reportEvery. Texts that differ only in numbers count as one.
func (r *reporter) throttled(err error) {
	r.unlessRepeated(strings.Map(withoutDigit, err.Error()), err)
}

// unlessRepeated reports an error, unless one with the same text was reported within reportEvery.
func (r *reporter) unlessRepeated(text string, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if time.Since(r.reported[text]) < reportEvery {
		return
	}
	maps.DeleteFunc(r.reported, func(_ string, at time.Time) bool { return time.Since(at) >= reportEvery })
	r.reported[text] = time.Now()
	r.report(err)
}

func withoutDigit(r rune) rune {
	if unicode.IsDigit(r) {
		return -1
	}
	return r
}

// close waits for the remaining calls until ctx ends.
func (r *reporter) close(ctx context.Context) {
	close(r.stop)
	select {
	case <-r.done:
	case <-ctx.Done():
	}
}
