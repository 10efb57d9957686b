package app

import (
	"context"
	"slices"

	"github.com/ackproxy/ackproxy/internal/settings/pattern"
	"github.com/ackproxy/ackproxy/policy/dlq/redrive"
)

// prepareSchedulers returns the options of a scheduler for each dlq policy with retries. The scheduler of a stock
// plugin runs in this process too, because only the proxy knows which groups are paused.
func (a *App) prepareSchedulers() (all []redrive.SchedulerOptions, err error) {
	for i, p := range a.config.Policies {
		settings := p.Settings().DLQ
		if !settings.RunsScheduler() {
			continue
		}

		options, err := settings.SchedulerOptions()
		if err != nil {
			return nil, &PolicyStartError{Policy: i, err: err}
		}
		options.Log = new(a.log.With().Str("policy", p.Name).Logger())
		options.ConfiguredLimit = a.config.ConfiguredLimits()
		options.IsPaused = a.isGroupPaused
		all = append(all, options)
	}
	return all, nil
}

// startSchedulers runs the schedulers until stop is called. a.serving waits for their end.
func (a *App) startSchedulers() (stop func()) {
	ctx, stop := context.WithCancel(context.Background())
	for _, options := range a.schedulers {
		a.serving.Go(func() {
			// The proxy goes on serving: overdue dead letters become open, which raises the alert.
			if err := redrive.RunScheduler(ctx, options); err != nil && ctx.Err() == nil {
				options.Log.Error().Err(err).Msg("the scheduler has stopped, so this process retries no jobs")
			}
		})
	}
	return stop
}

// isGroupPaused reports whether a rule pauses a whole group.
func (a *App) isGroupPaused(_ context.Context, group string) bool {
	return slices.ContainsFunc(a.listGroupsPausedByRules(), func(paused pattern.Pattern) bool {
		return paused.Match(group)
	})
}
