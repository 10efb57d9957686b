package dlqui

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/ackproxy/ackproxy/internal/util/english"
)

const (
	// The brokers list all their topics for each refresh, so it is rare while nobody has the page open.
	watchedPause, unwatchedPause = time.Second, 30 * time.Second
	watchedFor                   = 10 * time.Second

	// unlistedMaxAge spares the brokers, which log each refusal, and the disk of a spool.
	unlistedMaxAge = 5 * time.Second
)

// follower keeps the index up to date, and knows since when it has failed to.
type follower struct {
	server *Server
	wake   chan struct{}

	mu        sync.Mutex
	visitedAt time.Time
	problem   *problem
	unlisted  []string
	next      chan struct{} // closed at the end of the refresh that begins next
}

func newFollower(s *Server) *follower {
	return &follower{server: s, wake: make(chan struct{}, 1), next: make(chan struct{})}
}

func (f *follower) run(ctx context.Context) {
	var unlisted []string
	var unlistedAt time.Time
	for ctx.Err() == nil {
		f.mu.Lock()
		ended := f.next
		f.next = make(chan struct{})
		f.mu.Unlock()

		startedAt := time.Now()
		err := f.server.index.Refresh(ctx)
		if err == nil && f.server.FindUnlisted != nil && time.Since(unlistedAt) > unlistedMaxAge {
			findCtx, cancel := context.WithTimeout(ctx, requestTimeout)
			unlisted = f.server.FindUnlisted(findCtx, f.server.index.View().Topics)
			cancel()
			unlistedAt = time.Now()
		}
		if ctx.Err() == nil {
			f.noteResult(startedAt, unlisted, err)
		}
		close(ended)
		f.pause(ctx, time.Since(startedAt))
	}
}

// pause lasts at least as long as the refresh, so that a stream of dead letters leaves time for the requests.
func (f *follower) pause(ctx context.Context, refreshTime time.Duration) {
	const maxPause = 5 * time.Second
	pause := min(max(watchedPause, refreshTime), maxPause)
	f.mu.Lock()
	if time.Since(f.visitedAt) > watchedFor {
		pause = unwatchedPause
	}
	f.mu.Unlock()

	select {
	case <-time.After(pause):
	case <-f.wake:
	case <-ctx.Done():
	}
}

func (f *follower) noteResult(startedAt time.Time, unlisted []string, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()

	if err != nil {
		since := startedAt.UTC()
		if f.problem != nil {
			since = f.problem.Since
		} else {
			f.server.Log.Warn().Err(err).Msg("cannot read the dead letters")
		}
		f.problem = &problem{Since: since, Text: describeKafkaError(err), Cause: err.Error()}
		return
	}

	if f.problem != nil {
		f.server.Log.Info().Msg("can read the dead letters again")
	}
	f.problem = nil
	f.unlisted = slices.Clip(unlisted)
	if denied := f.server.index.View().Denied; len(denied) > 0 {
		const maxNames = 10
		f.unlisted = append(f.unlisted, fmt.Sprintf("The Kafka user of this page may not read %s.",
			english.NamedList("topic", denied, maxNames)))
	}
}

func (f *follower) findings() (*problem, []string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.problem, f.unlisted
}

func (f *follower) hasProblem() bool {
	problem, _ := f.findings()
	return problem != nil
}

// noteVisit ends a long pause, and waits a moment for the news, so that a page does not open with old numbers.
func (f *follower) noteVisit() {
	f.mu.Lock()
	wasUnwatched := time.Since(f.visitedAt) > watchedFor
	f.visitedAt = time.Now()
	f.mu.Unlock()

	if !wasUnwatched {
		return
	}

	const maxWait = 500 * time.Millisecond
	select {
	case <-f.refreshSoon():
	case <-time.After(maxWait):
	}
}

// refreshSoon returns a channel that is closed after a refresh that has not begun yet.
func (f *follower) refreshSoon() <-chan struct{} {
	f.mu.Lock()
	defer f.mu.Unlock()

	select {
	case f.wake <- struct{}{}:
	default:
	}
	return f.next
}
