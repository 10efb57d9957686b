package dlqui

import (
	"context"
	"crypto/rand"
	"errors"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/ackproxy/ackproxy/policy/dlq/redrive"
)

// An action is prepared first: that fixes its dead letters, and checks them in a dry run. Its id then starts it once.
// The engine keeps two actions from replaying one record twice.

const (
	// Each check and each run reads a whole dead-letter topic, and needs memory for its open dead letters.
	maxChecks, maxRunning = 2, 4
	// maxPrepared bounds the old views that prepared actions keep in memory.
	maxPrepared, maxEnded = 16, 20
	// preparedMaxAge keeps anybody from acting on what a forgotten tab says.
	preparedMaxAge = 15 * time.Minute
	endedMaxAge    = time.Hour
)

var errActionGone = refuse(http.StatusNotFound, "This action has expired, or the page's server has restarted. "+
	"Look at the dead letters, and choose it again if they are still open.")

// actions has the actions of all users.
type actions struct {
	server     *Server
	checkSlots chan struct{}

	mu  sync.Mutex
	all []*trackedAction // the oldest first
}

// trackedAction is guarded by actions.mu.
type trackedAction struct {
	action
	work       work // nil once it has ended
	preparedAt time.Time
	cancel     context.CancelFunc // of its check or its run
}

// work is what an action does with its dead letters.
type work interface {
	// do returns the fields of an action that describe its result. After an error, that is the result so far.
	do(ctx context.Context, step step) (action, error)
}

// step is the check or the run of an action.
type step struct {
	isCheck    bool
	user, note string
	// update changes the action while the step runs.
	update func(change func(*action))
}

func (s step) setProgress(done, total int64) {
	s.update(func(a *action) { a.Progress = progress{Done: done, Total: total} })
}

func (a *actions) checkAllowed() error {
	switch {
	case a.server.Access.ReadOnly:
		return refuse(http.StatusForbidden, "This page is read-only.")
	case a.server.index.View() == nil || a.server.follower.hasProblem():
		return refuse(http.StatusServiceUnavailable, "Nothing can be replayed or discarded until the page can read the dead letters.")
	}
	return nil
}

func (a *actions) prepare(ctx context.Context, user string, request prepareRequest) (*action, error) {
	if err := a.checkAllowed(); err != nil {
		return nil, err
	}
	work, edit, err := a.server.planWork(ctx, request)
	if err != nil {
		return nil, err
	}

	a.mu.Lock()
	defer a.mu.Unlock()
	tracked := &trackedAction{work: work, preparedAt: time.Now()}
	tracked.action = action{ID: rand.Text(), Kind: request.Kind, Phase: phaseChecking, User: user, Edit: edit}
	tracked.Summary = "Checking what this will do."
	a.all = append(a.all, tracked)
	a.forgetOld()
	a.startStep(tracked, step{isCheck: true, user: user})
	return a.describe(tracked), nil
}

func (a *actions) show(_ context.Context, _ string, request actionRequest) (*action, error) {
	a.mu.Lock()
	defer a.mu.Unlock()

	tracked, err := a.find(request.ID)
	if err != nil {
		return nil, err
	}
	return a.describe(tracked), nil
}

// start does nothing the second time.
func (a *actions) start(_ context.Context, user string, request actionRequest) (*action, error) {
	a.mu.Lock()
	defer a.mu.Unlock()

	tracked, err := a.find(request.ID)
	if err != nil {
		return nil, err
	}
	if !tracked.StartedAt.IsZero() {
		return a.describe(tracked), nil
	}
	note := strings.TrimSpace(request.Note)
	if err := a.checkStart(tracked, user, note); err != nil {
		return nil, err
	}

	tracked.action = action{
		ID:        tracked.ID,
		Kind:      tracked.Kind,
		Phase:     phaseRunning,
		User:      user,
		StartedAt: time.Now().UTC(),
		Progress:  progress{Total: int64(tracked.Count)},
		Summary:   describeRunning(tracked.Kind, tracked.Count),
		Edit:      tracked.Edit,
	}
	a.server.Log.Info().Str("action", tracked.Kind).Str("user", user).Int64("jobs", tracked.Progress.Total).Msg("started")
	a.startStep(tracked, step{user: user, note: note})
	return a.describe(tracked), nil
}

func (a *actions) checkStart(tracked *trackedAction, user, note string) error {
	running := 0
	for _, other := range a.all {
		if !other.StartedAt.IsZero() && other.EndedAt.IsZero() {
			running++
		}
	}

	switch {
	case tracked.Phase != phaseReady || tracked.Count == 0:
		return refuse(http.StatusConflict, "This action has nothing to do, or its preview is not ready yet.")
	case tracked.User != user: // the history must not name somebody who has not chosen the jobs or the value
		return refuse(http.StatusForbidden, "Another user has prepared this action. Choose the dead letters yourself.")
	case tracked.Kind == kindDiscard && note == "":
		return refuse(http.StatusBadRequest, "Write a note that says why these jobs need not run.")
	case (&redrive.DiscardOptions{Note: note}).Validate() != nil:
		return refuse(http.StatusBadRequest, "The note must be one line of printable text, with at most 500 bytes.")
	case running >= maxRunning:
		return refuse(http.StatusTooManyRequests, "Too many actions are running. Wait for one to end, or stop one.")
	}
	return a.checkAllowed()
}

func (a *actions) stop(_ context.Context, user string, request actionRequest) (*action, error) {
	a.mu.Lock()
	defer a.mu.Unlock()

	tracked, err := a.find(request.ID)
	if err != nil {
		return nil, err
	}
	tracked.cancel()
	if tracked.StartedAt.IsZero() {
		tracked.Phase = phaseStopped
		a.all = slices.DeleteFunc(a.all, func(other *trackedAction) bool { return other == tracked })
	}
	if tracked.Phase == phaseRunning {
		tracked.Phase = phaseStopping
		a.server.Log.Info().Str("action", tracked.Kind).Str("user", user).Msg("asked to stop")
	}
	return a.describe(tracked), nil
}

// describe adds what has become of the jobs since.
func (a *actions) describe(tracked *trackedAction) *action {
	described := tracked.action
	if described.countFailures == nil {
		return &described
	}
	if failed := min(described.countFailures(a.server.index.View()), described.Count); failed > 0 {
		described.Warnings = append([]string{describeFailedAgain(failed)}, described.Warnings...)
	}
	return &described
}

func (a *actions) find(id string) (*trackedAction, error) {
	a.forgetOld()
	at := slices.IndexFunc(a.all, func(tracked *trackedAction) bool { return tracked.ID == id })
	if at < 0 {
		return nil, errActionGone
	}
	return a.all[at], nil
}

func (a *actions) forgetOld() {
	prepared, ended := 0, 0
	for i, tracked := range slices.Backward(a.all) {
		isOld := false
		if tracked.StartedAt.IsZero() {
			prepared++
			isOld = prepared > maxPrepared || time.Since(tracked.preparedAt) > preparedMaxAge
		} else if !tracked.EndedAt.IsZero() {
			ended++
			isOld = ended > maxEnded || time.Since(tracked.EndedAt) > endedMaxAge
		}
		if isOld {
			tracked.cancel()
			a.all[i] = nil
		}
	}
	a.all = slices.DeleteFunc(a.all, func(tracked *trackedAction) bool { return tracked == nil })
}

func (a *actions) listStarted() []action {
	a.mu.Lock()
	defer a.mu.Unlock()

	a.forgetOld()
	started := []action{}
	for _, tracked := range a.all {
		if !tracked.StartedAt.IsZero() {
			listed := *a.describe(tracked)
			listed.Edit = nil
			started = append(started, listed)
		}
	}
	slices.SortFunc(started, func(a, b action) int { return b.StartedAt.Compare(a.StartedAt) })
	return started
}

// startStep needs a.mu. The step outlasts its request.
func (a *actions) startStep(tracked *trackedAction, current step) {
	ctx, cancel := context.WithCancel(a.server.lifetime)
	tracked.cancel = cancel
	current.update = func(change func(*action)) {
		a.mu.Lock()
		defer a.mu.Unlock()
		change(&tracked.action)
	}

	work := tracked.work
	a.server.background.Go(func() {
		defer cancel()
		if current.isCheck {
			select {
			case a.checkSlots <- struct{}{}:
				defer func() { <-a.checkSlots }()
			case <-ctx.Done():
				return
			}
		}

		result, err := work.do(ctx, current)
		if err != nil && ctx.Err() != nil {
			err = context.Canceled
		}
		if !current.isCheck { // so that the numbers on the page agree with the result
			select {
			case <-a.server.follower.refreshSoon():
			case <-a.server.lifetime.Done():
			}
		}
		a.endStep(tracked, current, result, err)
	})
}

func (a *actions) endStep(tracked *trackedAction, ended step, result action, err error) {
	a.mu.Lock()
	defer a.mu.Unlock()

	if err != nil && ended.isCheck {
		result = action{Summary: "The check has failed. Nothing was changed."}
	}
	result.ID = tracked.ID
	result.Kind = tracked.Kind
	result.User = tracked.User
	result.StartedAt = tracked.StartedAt
	result.Progress = tracked.Progress
	result.Edit = tracked.Edit

	switch {
	case errors.Is(err, context.Canceled):
		result.Phase = phaseStopped
	case err != nil:
		result.Phase = phaseFailed
		result.Error = describeKafkaError(err)
		result.Technical = append(result.Technical, err.Error())
	case ended.isCheck:
		result.Phase = phaseReady
	default:
		result.Phase = phaseDone
	}
	if !ended.isCheck {
		result.EndedAt = time.Now().UTC()
		result.Progress.Done = int64(result.Count)
		tracked.work = nil
		a.server.Log.Info().Str("action", result.Kind).Str("user", result.User).Int("jobs", result.Count).Msg(result.Phase)
	}
	tracked.action = result
}
