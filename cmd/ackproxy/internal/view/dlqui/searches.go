package dlqui

import (
	"context"
	"net/http"
	"sync"
	"time"

	"github.com/ackproxy/ackproxy/policy/dlq/redrive"
)

const (
	// maxRunningSearches bounds the memory for fetches, and maxSearches bounds the memory for hits.
	maxRunningSearches, maxSearches = 3, 50
	// A search pauses when no page asks for it, and is forgotten later, since a registry may be back by then.
	searchPauseAfter, searchMaxIdle = 4 * time.Second, time.Minute
	// firstHitsWait lets a short search end within its first request.
	firstHitsWait = 100 * time.Millisecond
)

// searches has the searches that pages ask for. Users who search for the same text share one.
type searches struct {
	server *Server
	slots  chan struct{}

	mu     sync.Mutex
	byText map[string]*search
}

type search struct {
	*redrive.Search
	askedAt time.Time
	pause   *time.Timer   // of the current run
	ended   chan struct{} // of the current run; nil: there is none
	err     error         // of the last run, until a request has reported it
}

func newSearches(s *Server) *searches {
	return &searches{server: s, slots: make(chan struct{}, maxRunningSearches), byText: map[string]*search{}}
}

// find returns the hits so far, and keeps the search going.
func (s *searches) find(ctx context.Context, text string) (*redrive.SearchHits, error) {
	current, ended, err := s.keepGoing(text)
	if err != nil {
		return nil, err
	}

	if ended != nil {
		select {
		case <-ended:
		case <-time.After(firstHitsWait):
		case <-ctx.Done():
		}
	}
	return current.Hits(), nil
}

// keepGoing returns the end of a run that it has started.
func (s *searches) keepGoing(text string) (current *search, ended <-chan struct{}, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()

	s.forgetIdle()
	if s.byText[text] == nil {
		if len(s.byText) >= maxSearches {
			return nil, nil, refuse(http.StatusTooManyRequests, "Too many searches are running. Try again in a moment.")
		}
		s.byText[text] = &search{Search: s.server.index.NewSearch(text, s.server.Decoder)}
	}
	current = s.byText[text]
	current.askedAt = time.Now()

	if current.ended != nil {
		current.pause.Reset(searchPauseAfter)
		return current, nil, nil
	}
	if err := current.err; err != nil {
		current.err = nil
		return nil, nil, err
	}

	view := s.server.index.View()
	if hits := current.Hits(); (hits.IsComplete && hits.Seen == view.Seen) || s.server.follower.hasProblem() {
		return current, nil, nil
	}
	s.startRun(current, view)
	return current, current.ended, nil
}

// forgetIdle also makes room for a new search, as far as others have paused.
func (s *searches) forgetIdle() {
	for text, other := range s.byText {
		idle := time.Since(other.askedAt)
		if other.ended == nil && (idle > searchMaxIdle || (len(s.byText) >= maxSearches && idle > searchPauseAfter)) {
			delete(s.byText, text)
		}
	}
}

func (s *searches) startRun(current *search, view *redrive.LetterView) {
	ctx, cancel := context.WithCancel(s.server.lifetime)
	current.pause = time.AfterFunc(searchPauseAfter, cancel)
	current.ended = make(chan struct{})

	s.server.background.Go(func() {
		defer cancel()
		var err error
		select {
		case s.slots <- struct{}{}:
			err = current.Continue(ctx, view)
			<-s.slots
		case <-ctx.Done():
		}

		s.mu.Lock()
		defer s.mu.Unlock()
		if ctx.Err() == nil {
			current.err = err
		}
		current.pause.Stop()
		close(current.ended)
		current.ended = nil
	})
}
