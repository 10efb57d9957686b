package topics

import (
	"context"
	"errors"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/internal/kafka/kafkaclient"
	"github.com/ackproxy/ackproxy/policy/dlq/internal/produce"
)

const (
	requestTimeout = 15 * time.Second
	// minSettingsWait is how long the settings of a topic may take, from a broker that has just responded to the lookup.
	// A broker that was slower than that gets as long again.
	minSettingsWait = time.Second
	// createRetryInterval spares the controller, and its log, after it has refused a topic.
	createRetryInterval = time.Minute
)

// lookup finds out whether a topic exists, creates it if not, and then reads its settings. It runs in the background,
// so that all dead letters share it, and a slow creation outlasts the budget of the first.
type lookup struct {
	finished   chan struct{} // closed when err and finishedAt are set
	err        error         // nil: the topic exists
	finishedAt time.Time

	settingsRead      chan struct{} // closed when the settings were read, or have failed, or need no reading
	settingsOverdueAt time.Time     // set with finishedAt; later dead letters do not wait for the settings
}

func (l *lookup) hasSucceeded() bool { return l != nil && isClosed(l.finished) && l.err == nil }
func (l *lookup) hasFailed() bool    { return l != nil && isClosed(l.finished) && l.err != nil }

// awaitSettings returns an error if ctx ends while the settings are still expected. The lookup must have succeeded.
func (l *lookup) awaitSettings(ctx context.Context) error {
	if isClosed(l.settingsRead) || !time.Now().Before(l.settingsOverdueAt) {
		return nil
	}

	select {
	case <-l.settingsRead:
	case <-time.After(time.Until(l.settingsOverdueAt)):
	case <-ctx.Done():
		return ctx.Err()
	}
	return nil
}

// refusedCreation is the controller's latest refusal to create a topic.
type refusedCreation struct {
	err           error
	retryAt       time.Time
	metadataErr   error // what Metadata said before; another error means that permissions have changed
	wasLastChance bool
}

func (k *Keeper) startLookupLocked(t *topic) {
	followsFailure := t.lookup.hasFailed()
	l := &lookup{finished: make(chan struct{}), settingsRead: make(chan struct{})}
	t.lookup = l
	startedAt := time.Now()
	finish := func(err error) {
		l.err = err
		l.finishedAt = time.Now()
		l.settingsOverdueAt = l.finishedAt.Add(max(minSettingsWait, l.finishedAt.Sub(startedAt)))
		close(l.finished)
	}

	started := k.options.Tasks.Run(func() {
		isNew, err := k.findOrCreate(t)
		if err != nil {
			finish(err)
			k.watch(t)
			return
		}

		onRead := func() { close(l.settingsRead) }
		if isNew { // it is not compacted
			onRead()
			onRead = func() {}
		}

		k.mu.Lock()
		t.problem = nil // it may be another topic of the same name
		t.refusedCreation = nil
		t.isReadInProgress = true
		finish(nil)
		k.mu.Unlock()

		if followsFailure {
			k.options.OnRepair()
		}
		k.readAndReport(t, onRead)
	})
	if !started {
		finish(kgo.ErrClientClosed)
	}
}

// findOrCreate returns nil if the topic exists now.
func (k *Keeper) findOrCreate(t *topic) (isNew bool, err error) {
	client := k.options.Client()
	ctx, cancel := kafkaclient.WithAttemptTimeout(k.options.Tasks.Context(), client, requestTimeout)
	defer cancel()

	// Any broker knows this, even while the controller is down. The permission to create does not imply Describe.
	_, metadataErr := kafkaclient.Topic(ctx, client, t.name)
	mayBeMissing := errors.Is(metadataErr, kerr.UnknownTopicOrPartition) ||
		errors.Is(metadataErr, kerr.TopicAuthorizationFailed)
	if !mayBeMissing || k.options.Create == nil {
		return false, metadataErr
	}

	err = k.recentRefusal(t, metadataErr)
	if err == nil {
		err = k.create(ctx, client, t, metadataErr)
	}

	switch {
	case err == nil:
		return true, nil
	case !errors.Is(err, kerr.TopicAlreadyExists):
		return false, &produce.NotMadeError{Err: metadataErr, Why: err}
	case errors.Is(metadataErr, kerr.TopicAuthorizationFailed):
		return false, metadataErr
	}
	return false, nil // another proxy was faster
}

// recentRefusal returns the controller's refusal to create a topic, or nil if it is time for an attempt.
func (k *Keeper) recentRefusal(t *topic, metadataErr error) error {
	k.mu.Lock()
	defer k.mu.Unlock()

	refused := t.refusedCreation
	switch {
	case refused == nil, !k.options.Now().Before(refused.retryAt), !errors.Is(metadataErr, refused.metadataErr):
		return nil
	case k.options.IsLastChance() && !refused.wasLastChance:
		return nil
	}
	return refused.err
}

func (k *Keeper) create(ctx context.Context, client *kgo.Client, t *topic, metadataErr error) error {
	wasLastChance := k.options.IsLastChance()
	made, err := k.options.newTopic(t.name).Create(ctx, client, false)
	if made.Fallback != "" {
		k.options.Log.Warn().Str("topic", t.name).Msg(made.Fallback)
	}

	refusal, ok := errors.AsType[*kafkaclient.CreateError](err)
	if ok && !refusal.Code.Retriable {
		k.mu.Lock()
		defer k.mu.Unlock()
		t.refusedCreation = &refusedCreation{
			err:           err,
			retryAt:       k.options.Now().Add(createRetryInterval),
			metadataErr:   metadataErr,
			wasLastChance: wasLastChance,
		}
	}
	return err
}
