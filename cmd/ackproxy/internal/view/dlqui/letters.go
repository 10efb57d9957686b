package dlqui

import (
	"context"
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/golang-lru/v2"

	"github.com/ackproxy/ackproxy/internal/util/english"
	"github.com/ackproxy/ackproxy/policy/dlq/redrive"
)

const (
	pageSize       = 25
	maxSearchBytes = 1000
)

var queryStates = []string{"", "open", "unconfirmed", "scheduled", redrive.StateClosed}

func (s *Server) listLetters(ctx context.Context, _ string, request lettersRequest) (*lettersResult, error) {
	if s.index.View() == nil {
		return nil, nil
	}
	view, q, err := s.resolveQuery(ctx, request.query)
	if err != nil {
		return nil, err
	}

	const maxPage = 1 << 24
	result := &lettersResult{Seen: *q.Seen, Page: min(max(request.Page, 0), maxPage), PageSize: pageSize}
	page := view.List(q, result.Page*pageSize, pageSize)
	if lastPage := max(page.Total-1, 0) / pageSize; result.Page > lastPage {
		result.Page = lastPage
		page = view.List(q, lastPage*pageSize, pageSize)
	}
	result.Records = page.Records
	result.Total = page.Total
	result.Letters = s.previews.addTo(ctx, s, view, page.Letters)

	if request.Seen != nil && *request.Seen < view.Seen {
		all := q
		all.Seen = nil
		result.Newer = view.List(all, 0, 0).Total - page.Total
	}
	if at := slices.IndexFunc(view.Causes, func(c redrive.Cause) bool { return c.ID == q.Cause }); at >= 0 {
		result.Cause = new(newCause(&view.Causes[at]))
	}
	if q.Hits != nil {
		result.Search = newSearchState(request.Search, q.Hits, page)
	}
	return result, nil
}

// resolveQuery starts or continues the search of a query. The result has a Seen up to which that search is complete,
// if it has ever been.
func (s *Server) resolveQuery(ctx context.Context, request query) (*redrive.LetterView, redrive.LetterQuery, error) {
	q := redrive.LetterQuery{Cause: request.Cause, State: request.State}
	if !slices.Contains(queryStates, q.State) {
		return nil, q, refuse(http.StatusBadRequest, "There is no such state.")
	}
	if len(request.Search) > maxSearchBytes {
		return nil, q, refuse(http.StatusBadRequest, fmt.Sprintf("Search for at most %d characters.", maxSearchBytes))
	}

	if text := strings.TrimSpace(request.Search); text != "" {
		var err error
		if q.Hits, err = s.searches.find(ctx, text); err != nil {
			return nil, q, err
		}
	}

	view := s.index.View() // after the search, which may have used a later one
	seen := view.Seen
	if q.Hits != nil && q.Hits.IsComplete {
		seen = min(seen, q.Hits.Seen)
	}
	if request.Seen != nil {
		seen = min(seen, *request.Seen)
	}
	q.Seen = &seen
	return view, q, nil
}

// filterPattern matches a search that its user may take for a filter.
var filterPattern = regexp.MustCompile(`^\s*[\w.-]+\s*!?=`)

func newSearchState(text string, hits *redrive.SearchHits, page redrive.LetterPage) *searchState {
	state := &searchState{}
	if !hits.IsComplete {
		state.Running = &progress{Done: int64(hits.Done), Total: int64(hits.Total)}
	}
	if hits.IsComplete && !hits.HasFilter && page.Records.Failed == 0 && filterPattern.MatchString(text) {
		state.Unchecked = append(state.Unchecked, "This was searched as plain text. To search one field, write its path "+
			"after \"value.\", as in value.customer.id=cus_1019.")
	}
	if n := page.Undecodable; n > 0 {
		state.Unchecked = append(state.Unchecked, fmt.Sprintf("The search could not look into %s, because %s cannot be decoded (one cause: %v).",
			english.Count(n, "value"), english.OneOrMany(n, "it", "they"), hits.Cause))
	}
	if n := page.WithoutPayload; n > 0 {
		state.Unchecked = append(state.Unchecked, fmt.Sprintf("The search could not look into %s, because %s no copy of the job's key and value.",
			english.Count(n, "dead letter"), english.OneOrMany(n, "it has", "they have")))
	}
	return state
}

func newLetterRow(l *redrive.ListedLetter) letterRow {
	return letterRow{
		ID:           l.Place.String(),
		Group:        cutLine(l.Group),
		Topic:        cutLine(l.Topic),
		Reason:       describeReason(l.Reason),
		Time:         l.Time,
		State:        l.State,
		AcceptedLate: l.AcceptedLate,
		FailedAgain:  l.FailedAgain,
		Rounds:       l.Rounds,
		HasPayload:   l.HasPayload,
	}
}

// previews spares the brokers a fetch for each row each time that a page asks for news.
type previews struct {
	byNumber *lru.Cache[uint32, cachedPreview]
}

type cachedPreview struct {
	*preview
	retryAt time.Time // when the registry is asked again; zero: the value is decoded
}

func newPreviews() *previews {
	cache, _ := lru.New[uint32, cachedPreview](100 * pageSize) // the size is positive
	return &previews{byNumber: cache}
}

// addTo leaves out what the brokers do not give soon. The list is useful without it.
func (p *previews) addTo(ctx context.Context, s *Server, view *redrive.LetterView, letters []redrive.ListedLetter) []letterRow {
	const timeout, retryPause = 3 * time.Second, 10 * time.Second
	unread := slices.DeleteFunc(slices.Clone(letters), func(l redrive.ListedLetter) bool {
		cached, isCached := p.byNumber.Get(l.Number())
		return isCached && (cached.retryAt.IsZero() || time.Now().Before(cached.retryAt))
	})
	if len(unread) > 0 && !s.follower.hasProblem() {
		ctx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		_ = s.index.ReadPayloads(ctx, view, unread, func(number uint32, payload redrive.Payload) {
			key, isKeyDecoded := s.previewData(ctx, payload.Key)
			value, isValueDecoded := s.previewData(ctx, payload.Value)
			cached := cachedPreview{preview: &preview{Key: key, Value: value, Message: cutLine(describeMessage(payload.Message))}}
			if !isKeyDecoded || !isValueDecoded {
				cached.retryAt = time.Now().Add(retryPause)
			}
			p.byNumber.Add(number, cached)
		})
	}

	rows := []letterRow{}
	for i := range letters {
		row := newLetterRow(&letters[i])
		cached, _ := p.byNumber.Get(letters[i].Number())
		row.Preview = cached.preview
		rows = append(rows, row)
	}
	return rows
}
