package redrive

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/internal/kafka/kafkaread"
	"github.com/ackproxy/ackproxy/internal/util/backoff"
	"github.com/ackproxy/ackproxy/internal/util/contexts"
	"github.com/ackproxy/ackproxy/policy/dlq/internal/history"
	"github.com/ackproxy/ackproxy/policy/dlq/internal/notices"
)

// Schedulers elect the one that a consumer group gives the history's first partition. That only saves work: several at
// once send each round once, as redrives do.

const (
	electionTimeout   = 10 * time.Second
	electionHeartbeat = 3 * time.Second
	// failurePause is how long a scheduler waits before it tries again what has failed.
	failurePause = 5 * time.Second
)

// RunScheduler sends the scheduled dead letters that are due, while it is elected, until ctx ends. It outlasts outages,
// and returns an error only for invalid options.
func RunScheduler(ctx context.Context, o SchedulerOptions) error {
	e := &election{
		SchedulerOptions: o,
		log:              schedulerLog{Log: notices.NewLog(o.Log, nil), limiter: notices.NewLimiter(time.Now)},
		results:          make(chan bool, 1),
	}

	client, err := kafkaread.NewClient(o.Client)
	if err != nil {
		return err
	}
	defer closeAfterInterrupt(ctx, client.Close)()
	e.awaitHistory(ctx, client)

	ctx, stop := context.WithCancel(ctx)
	var leading sync.WaitGroup
	defer leading.Wait()
	defer stop()
	leading.Go(func() { e.leadWhileElected(ctx) })

	group := e.findGroup(ctx, client, e.groupName())
	for ctx.Err() == nil {
		leave, err := e.join(ctx, group)
		if err != nil {
			return err
		}
		group = e.awaitOtherGroup(ctx, client, group)
		leave()
	}
	return nil
}

// findGroup returns the group of the schedulers that can read the same scheduled topics. Teams with equal
// configurations may have different ACLs, and one team's scheduler cannot stand in for another's.
func (e *election) findGroup(ctx context.Context, client *kafkaread.Client, ifUnknown string) string {
	admin := kadm.NewClient(client.Client)
	topics, err := admin.ListTopics(ctx)
	names := slices.DeleteFunc(topics.Names(), func(name string) bool { return !e.isScheduledTopic(name) })
	if err != nil {
		return ifUnknown
	}
	if len(names) == 0 {
		return e.groupName()
	}

	if topics, err = admin.ListTopics(kadm.WithAuthorizedOps(ctx), names...); err != nil {
		return ifUnknown
	}
	readable := slices.DeleteFunc(names, func(name string) bool {
		return !slices.Contains(topics[name].AuthorizedOperations, kadm.OpRead)
	})
	return fmt.Sprintf("%s.%.6x", e.groupName(), sha256.Sum256([]byte(strings.Join(readable, " "))))
}

// awaitOtherGroup also returns when ctx ends.
func (e *election) awaitOtherGroup(ctx context.Context, client *kafkaread.Client, current string) string {
	for contexts.Sleep(ctx, electionTimeout) == nil {
		if group := e.findGroup(ctx, client, current); group != current {
			return group
		}
	}
	return current
}

// join leaves the result of an earlier group in force until this group has one.
func (e *election) join(ctx context.Context, group string) (leave func(), err error) {
	member, err := kgo.NewClient(slices.Concat(e.Client, e.memberOptions(group))...)
	if err != nil {
		return nil, err
	}
	member.PauseFetchTopics(history.Topic)

	ctx, stop := context.WithCancel(ctx)
	var polling sync.WaitGroup
	polling.Go(func() {
		for ctx.Err() == nil {
			member.PollFetches(ctx) // it has only errors, which OnGroupManageError gets too
		}
	})
	return func() {
		stop()
		polling.Wait()
		leaving, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
		defer cancel()
		_ = member.LeaveGroupContext(leaving) // otherwise its session expires
		member.Close()
	}, nil
}

type schedulerLog struct {
	notices.Log
	limiter *notices.Limiter
}

// warnOfFailure is silent about the end of the scheduler.
func (l schedulerLog) warnOfFailure(ctx context.Context, what string, err error) {
	if err != nil && ctx.Err() == nil {
		l.limiter.Send(l.Warn(), time.Minute, what+": "+err.Error())
	}
}

type election struct {
	SchedulerOptions
	log     schedulerLog
	mu      sync.Mutex // for the writers of results
	results chan bool  // the latest: whether this scheduler is elected
}

func (o *SchedulerOptions) groupName() string { return transactionalIDPrefix + "scheduler." + o.Name }

func (e *election) awaitHistory(ctx context.Context, client *kafkaread.Client) {
	for pause := time.Second; ctx.Err() == nil; pause = min(2*pause, backoff.Max) {
		log, denied, err := openHistory(ctx, client, history.Topic, func(text string) { e.log.Warn().Msg(text) })
		switch {
		case err != nil:
		case denied != nil, !log.writable:
			err = errors.New("allow Read, Write and Create on the topic " + history.Topic + ", as the scheduler role does")
		default:
			return
		}
		e.log.warnOfFailure(ctx, "no retries are sent", err)
		_ = contexts.Sleep(ctx, pause)
	}
}

func (e *election) memberOptions(group string) []kgo.Opt {
	var isOwner atomic.Bool
	// An assignment follows, and decides.
	onRevoked := func(_ context.Context, _ *kgo.Client, revoked map[string][]int32) {
		if slices.Contains(revoked[history.Topic], 0) {
			isOwner.Store(false)
		}
	}

	return []kgo.Opt{
		kgo.ConsumerGroup(group),
		kgo.ConsumeTopics(history.Topic),
		kgo.DisableAutoCommit(),
		kgo.SessionTimeout(electionTimeout),
		kgo.HeartbeatInterval(electionHeartbeat),
		kgo.Balancers(kgo.CooperativeStickyBalancer()), // only this one keeps the elected scheduler when another joins
		kgo.OnPartitionsAssigned(func(_ context.Context, _ *kgo.Client, added map[string][]int32) {
			if slices.Contains(added[history.Topic], 0) {
				isOwner.Store(true)
			}
			e.setResult(isOwner.Load())
		}),
		kgo.OnPartitionsRevoked(onRevoked),
		kgo.OnPartitionsLost(onRevoked),
		kgo.WithHooks(e),
	}
}

// OnGroupManageError implements kgo.HookGroupManageError. Jobs must not wait for an election that cannot be held.
func (e *election) OnGroupManageError(err error) {
	if errors.Is(err, kerr.GroupAuthorizationFailed) || errors.Is(err, kerr.InvalidSessionTimeout) {
		e.log.limiter.Send(e.log.Warn(), time.Hour,
			"every scheduler sends retries, because the group "+e.groupName()+"* cannot elect one: "+notices.Cause(err))
		e.setResult(true)
	}
}

func (e *election) setResult(isElected bool) {
	e.mu.Lock()
	defer e.mu.Unlock()
	select {
	case <-e.results:
	default:
	}
	e.results <- isElected
}

func (e *election) leadWhileElected(ctx context.Context) {
	for e.awaitResult(ctx, true) {
		e.log.Info().Msg("this scheduler sends the retries")
		term, endTerm := context.WithCancel(ctx)

		var leading sync.WaitGroup
		leading.Go(func() { keepSendingRounds(term, e.SchedulerOptions, e.log) })
		leading.Go(func() { keepTrimmingHistory(term, e.SchedulerOptions, e.log) })
		if e.awaitResult(ctx, false) {
			e.log.Info().Msg("another scheduler sends the retries now")
		}
		endTerm()
		leading.Wait()
	}
}

// awaitResult returns false if ctx ends first.
func (e *election) awaitResult(ctx context.Context, wanted bool) bool {
	for {
		select {
		case isElected := <-e.results:
			if isElected == wanted {
				return true
			}
		case <-ctx.Done():
			return false
		}
	}
}
