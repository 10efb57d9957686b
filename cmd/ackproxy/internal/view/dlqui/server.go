// Package dlqui is the page for dead letters: its files, and the API that they use. Start with Server, and with api.go
// for the API.
package dlqui

import (
	"context"
	"embed"
	"encoding/json"
	"errors"
	"io/fs"
	"log"
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/rs/zerolog"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/view/live"
	"github.com/ackproxy/ackproxy/internal/kafka/serde"
	"github.com/ackproxy/ackproxy/policy/dlq/redrive"
)

//go:embed page
var files embed.FS

// Options says which dead letters a Server shows, and who may do what with them.
type Options struct {
	Index   redrive.LetterIndexOptions
	Decoder *serde.Decoder // may be nil
	Access  Access

	// Replay has the options of each replay, but for its connection, its dead letters and its user.
	Replay redrive.Options
	// RereadTopics has the source topics from which a replay may read the records that dead letters lack.
	RereadTopics []string
	// FindUnlisted returns a sentence for each place with dead letters that the index cannot read. It may be nil.
	FindUnlisted func(ctx context.Context, dlqTopics []string) []string

	// Log gets no key, value, header, reason or note.
	Log zerolog.Logger
}

// Server serves the page.
type Server struct {
	Options
	index    *redrive.LetterIndex
	follower *follower
	searches *searches
	previews *previews
	passes   *passes
	actions  *actions

	// lifetime ends the work that outlasts its request, and background waits for that work.
	lifetime   context.Context
	background sync.WaitGroup
}

// Serve serves the page until ctx ends. It then stops the running actions, and closes the listener.
func Serve(ctx context.Context, listener net.Listener, o Options) error {
	defer listener.Close()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	const brokerTimeout = 10 * time.Second
	o.Index.IdleTimeout = brokerTimeout
	index, err := redrive.NewLetterIndex(o.Index)
	if err != nil {
		return err
	}
	defer index.Close()

	s := &Server{Options: o, index: index, lifetime: ctx, previews: newPreviews(), passes: newPasses()}
	s.follower = newFollower(s)
	s.searches = newSearches(s)
	s.actions = &actions{server: s, checkSlots: make(chan struct{}, maxChecks)}
	s.background.Go(func() { s.follower.run(ctx) })

	server := &http.Server{
		Handler:           s.newHandler(),
		BaseContext:       func(net.Listener) context.Context { return ctx },
		ReadHeaderTimeout: 10 * time.Second,
		ReadTimeout:       time.Minute,
		IdleTimeout:       2 * time.Minute,
		ErrorLog:          log.New(o.Log, "", 0),
	}
	s.background.Go(func() {
		<-ctx.Done()
		shutdownCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
		defer cancel()
		_ = server.Shutdown(shutdownCtx) // Close ends the rest
		_ = server.Close()
	})

	err = server.Serve(listener)
	cancel()
	s.background.Wait()
	if errors.Is(err, http.ErrServerClosed) {
		return nil
	}
	return err
}

// newHandler takes only POST for data. Go's protection then covers it all, and no search is in the access log of a proxy.
func (s *Server) newHandler() http.Handler {
	page, err := fs.Sub(files, "page")
	if err != nil {
		panic(err) // cannot happen, because the directory is in the binary
	}

	mux := http.NewServeMux()
	mux.Handle("GET /", live.WithPageHeaders(http.FileServerFS(page)))
	mux.Handle("GET /shared/", http.StripPrefix("/shared", live.Files()))
	mux.HandleFunc("GET /healthz", func(http.ResponseWriter, *http.Request) {})
	mux.Handle("POST /api/causes", serveAPI(s, s.listCauses))
	mux.Handle("POST /api/letters", serveAPI(s, s.listLetters))
	mux.Handle("POST /api/letter", serveAPI(s, s.showLetter))
	mux.Handle("POST /api/action/prepare", serveAPI(s, s.actions.prepare))
	mux.Handle("POST /api/action/show", serveAPI(s, s.actions.show))
	mux.Handle("POST /api/action/start", serveAPI(s, s.actions.start))
	mux.Handle("POST /api/action/stop", serveAPI(s, s.actions.stop))
	return s.Access.checkHost(http.NewCrossOriginProtection().Handler(mux))
}

// requestError is a refusal, in a sentence for the user.
type requestError struct {
	status int
	text   string
}

// Error returns the sentence.
func (e *requestError) Error() string { return e.text }

func refuse(status int, text string) error { return &requestError{status: status, text: text} }

const (
	// maxRequestBytes has room for an edited value, in which JSON needs up to six bytes for one.
	maxRequestBytes = 4 << 20
	// requestTimeout is how long a request waits for the brokers.
	requestTimeout = 10 * time.Second
)

// serveAPI checks the secret before it reads the request. A nil result says that the dead letters are not read yet.
func serveAPI[Request, Result any](s *Server, handle func(context.Context, string, Request) (*Result, error)) http.Handler {
	return live.WithPageHeaders(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		user, err := s.Access.authenticate(r)
		if err != nil {
			writeResponse(w, response[Result]{}, err)
			return
		}
		s.follower.noteVisit()

		var request Request
		var result *Result
		decoder := json.NewDecoder(http.MaxBytesReader(w, r.Body, maxRequestBytes))
		decoder.DisallowUnknownFields()
		if decoder.Decode(&request) != nil {
			err = refuse(http.StatusBadRequest, "The request is too large or not understood. Reload the page.")
		} else {
			ctx, cancel := context.WithTimeout(r.Context(), requestTimeout)
			defer cancel()
			result, err = handle(ctx, user, request)
		}
		writeResponse(w, response[Result]{Status: s.status(user), Result: result}, err)
	}))
}

func writeResponse[Result any](w http.ResponseWriter, body response[Result], err error) {
	status := http.StatusOK
	if refusal, isRefusal := errors.AsType[*requestError](err); isRefusal {
		status = refusal.status
		body.Error = refusal.text
	} else if err != nil {
		status = http.StatusServiceUnavailable
		body.Error = describeKafkaError(err)
	}

	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("Cache-Control", "no-store")
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(body) // only a browser that is gone can fail it
}

func (s *Server) status(user string) *status {
	current := &status{
		User:     user,
		ReadOnly: s.Access.ReadOnly,
		Now:      time.Now().UTC(),
		Actions:  s.actions.listStarted(),
	}
	current.Problem, current.Unlisted = s.follower.findings()

	if view := s.index.View(); view == nil {
		current.Loading = &progress{Done: s.index.LettersRead()}
	} else {
		current.ReadAt = view.ReadAt.UTC()
		current.CanAct = !s.Access.ReadOnly && current.Problem == nil
	}
	current.CanEdit = current.CanAct && s.Access.AllowsEdit
	return current
}
