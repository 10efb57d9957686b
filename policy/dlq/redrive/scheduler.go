package redrive

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/hashicorp/golang-lru/v2/simplelru"

	"github.com/ackproxy/ackproxy/internal/kafka/kafkaread"
	"github.com/ackproxy/ackproxy/internal/util/contexts"
	"github.com/ackproxy/ackproxy/policy/dlq/internal/notices"
)

// A scheduler is a redrive that does not end. It keeps only the due time and the offset of each scheduled dead letter,
// and reads and judges the dead letter again when that is due.

const (
	minPollInterval, maxPollInterval = 250 * time.Millisecond, 5 * time.Second
	// producerMaxAge is far below the day after which a broker forgets a producer id.
	producerMaxAge = time.Hour
)

// errSchedulerIsStale ends a scheduler that has much in memory which the history no longer has.
var errSchedulerIsStale = errors.New("the history is read again")

type scheduler struct {
	options SchedulerOptions
	log     schedulerLog
	run     *redriver

	partitions  map[dlqPartition]*scheduledPartition
	routes      map[routeID]*activeRoute
	foundRoutes map[letterOrigin]*Route // nil: the configuration does not route it

	listedAt, polledAt, cutAt, producerAt time.Time
	replayGrowth                          replayGrowth
	refusals                              map[string]string                 // why a dead letter of the current batch is not sent, by id
	settledAt                             *simplelru.LRU[uint64, time.Time] // when a group was first seen past a presumed failure, by roundHash
}

// keepSendingRounds begins anew after a failure that concerns more than one route.
func keepSendingRounds(ctx context.Context, o SchedulerOptions, log schedulerLog) {
	for ctx.Err() == nil {
		if err := newScheduler(o, log).connectAndSend(ctx); !errors.Is(err, errSchedulerIsStale) {
			log.warnOfFailure(ctx, "no retries are sent", err)
			_ = contexts.Sleep(ctx, failurePause)
		}
	}
}

func newScheduler(o SchedulerOptions, log schedulerLog) *scheduler {
	s := &scheduler{
		options:     o,
		log:         log,
		partitions:  map[dlqPartition]*scheduledPartition{},
		routes:      map[routeID]*activeRoute{},
		foundRoutes: map[letterOrigin]*Route{},
		refusals:    map[string]string{},
	}
	s.settledAt, _ = simplelru.NewLRU[uint64, time.Time](maxSettled, nil) // fails only for sizes below 1

	s.run = newRedriver(Options{
		Client:          o.Client,
		Topic:           HistoryTopic, // it has no dead-letter topic of its own
		Now:             time.Now,
		BatchRecords:    DefaultBatchRecords,
		ConfiguredLimit: o.ConfiguredLimit,
		User:            SchedulerUser,
		Warn:            func(text string) { log.Warn().Msg(text) },
		Refused:         func(id string, err error) { s.refusals[id] = "its target refuses the job: " + notices.Cause(err) },
		// checkRoutes is stricter about both.
		IgnoreGroups: true,
		Overwrite:    true,
	}, Result{Group: o.groupName(), To: map[string]int{}})
	s.run.sendsRounds = true
	s.run.readers = &topicReaders{}
	return s
}

func (s *scheduler) connectAndSend(ctx context.Context) error {
	disconnect, err := s.run.connect(ctx)
	if err != nil {
		return err
	}
	defer disconnect()

	if err := s.loadHistory(ctx); err != nil {
		return err
	}
	for !s.replayGrowth.hasDoubled(s.run.catalog) {
		wakeAt, err := s.step(ctx)
		if IsTopicMissing(err) { // the history
			return err
		}
		if err != nil {
			s.log.warnOfFailure(ctx, "no retries are sent", err)
			wakeAt = time.Now().Add(failurePause)
		}
		if err := contexts.Sleep(ctx, time.Until(wakeAt)); err != nil {
			return err
		}
	}
	return errSchedulerIsStale
}

func (s *scheduler) loadHistory(ctx context.Context) (err error) {
	r := s.run
	if r.catalog, err = newCatalog(ctx, r.client, r.ConfiguredLimit); err != nil {
		return err
	}
	r.catalog.limits.lastFailures = nil // it would take more memory than all else
	r.catalog.trackReplaysWithoutTimes()

	if err := r.openHistory(ctx); err != nil {
		return err
	}
	return r.readNewHistory(ctx)
}

// step does what is due, and returns when there is more to do.
func (s *scheduler) step(ctx context.Context) (wakeAt time.Time, err error) {
	pollInterval := cmp.Or(s.options.pollInterval, min(max(s.options.ShortestDelay/3, minPollInterval), maxPollInterval))
	if time.Since(s.listedAt) >= 2*pollInterval {
		if err := s.listScheduledTopics(ctx); err != nil {
			return time.Time{}, err
		}
	}

	// A round must not overtake the note of an Accept.
	sincePoll := time.Since(s.polledAt)
	if sincePoll >= pollInterval || (sincePoll >= minPollInterval && s.hasDueRoute()) {
		s.readNewLetters(ctx)
	}

	if err := s.checkRoutes(ctx); err != nil {
		return time.Time{}, err
	}
	if time.Since(s.producerAt) > producerMaxAge {
		s.run.producer = producer{}
		s.producerAt = time.Now()
	}

	wakeAt = s.polledAt.Add(pollInterval)
	for id, route := range s.routes {
		if route.isDue() {
			s.sendOrPostpone(ctx, route)
			s.watchWaitingRoutes(ctx)
		}
		if err := s.saveObstacle(ctx, route); err != nil {
			return time.Time{}, err
		}
		if route.isEmpty() && time.Since(route.usedAt) > idleRouteTime {
			delete(s.routes, id)
		} else if !route.isEmpty() {
			wakeAt = earlier(wakeAt, route.nextSendAt())
		}
	}

	if time.Since(s.cutAt) >= cutInterval {
		s.log.warnOfFailure(ctx, "closed rounds are not deleted", s.cutClosedRounds(ctx))
	}
	return wakeAt, nil
}

func (s *scheduler) hasDueRoute() bool {
	for _, route := range s.routes {
		if route.isDue() {
			return true
		}
	}
	return false
}

func (s *scheduler) client() *kafkaread.Client { return s.run.client }
