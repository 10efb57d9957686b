package dlq

import (
	"time"

	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/dlq/internal/owed"
)

// The table of owed letters is saved beside the spool, whose lock also guards its files. The next process takes it over.
// Only awaitSave waits for the files.

// saveRetryInterval is for a file that could not be written, and for a spool that another process has locked.
const saveRetryInterval = time.Second

// saveOwed is the work of Policy.saves.
func (p *Policy) saveOwed() {
	startedAt := time.Now()
	saved := *p.nextSave.Swap(new(make(chan struct{})))
	for {
		_, err := p.owedFile.Save()
		if err == nil {
			break
		}
		p.notices.Send(p.log.Warn(), warnInterval,
			"if ackproxy is killed now, records on their last delivery attempt get no dead letter: "+err.Error())
		if !p.tasks.Sleep(saveRetryInterval) {
			return
		}
	}
	close(saved)
	p.tasks.Sleep(min(saveRetryInterval, time.Since(startedAt)))
}

// recoverOwed takes over the table of the previous process, once this process has locked the spool.
func (p *Policy) recoverOwed() {
	for p.outbox.Spool() == nil {
		if !p.tasks.Sleep(saveRetryInterval) {
			return
		}
	}

	if err := p.owedFile.Load(p.restoreOwed); err != nil {
		p.log.Error().Msgf("last delivery attempts of the previous process get no dead letter, because %v "+
			"(ackproxy report --records lost lists them)", err)
	}
	p.saves.wake()
}

func (p *Policy) restoreOwed(run owed.Run) {
	saved := *run.Value
	saved.Letter.Time = p.deps.Now()
	p.groups.Learn(&policy.Delivery{
		Group:    saved.Letter.Group,
		Acquired: []policy.Acquisition{{DeliveryCount: saved.Letter.DeliveryCount}},
	})
	group := p.groups.Current(saved.Letter.Group)

	proxyStartedAt := p.deps.Wiring.ProxyStartedAt
	hasOnlyPluginEnded := !proxyStartedAt.IsZero() && saved.AcquiredAt.After(proxyStartedAt)
	switch {
	case saved.LastAttempt == owed.Awaited && hasOnlyPluginEnded:
	case saved.LastAttempt == owed.Awaited:
		describeLostAttempt(&saved)
		p.report(run.First, run.Last, saved.Waiting(owed.Failed, p.deps.Now().Add(higherCountWait), &group))
	case saved.State == owed.Held && hasOnlyPluginEnded:
		// The member still holds the records, and the proxy reports their end.
		p.report(run.First, run.Last, saved.Waiting(owed.Held, p.deps.Now().Add(group.Lock+heldGrace), &group))
	case saved.Letter.LimitUnknown:
		p.reportFailure(run.First, run.Last, &saved, &group)
	default:
		saved.State = owed.Due
		p.report(run.First, run.Last, &saved)
	}
}

// closeOwed saves the table for the next start, or else counts the records that need a dead letter as lost. All tasks
// must have ended.
func (p *Policy) closeOwed() {
	p.endAllWaits(time.Time{})
	isSaved, _ := p.owedFile.SaveSnapshot()
	if isSaved && !p.deps.Ephemeral {
		return
	}

	p.endAllWaits(p.deps.Now().Add(time.Hour)) // no read of a limit follows
	for _, state := range []owed.State{owed.Due, owed.Unplaced, owed.Denied} {
		for _, partition := range p.owed.Partitions(state) {
			for _, run := range p.owed.Runs(partition, state, p.owed.Len()) {
				p.countLost(run)
			}
		}
	}
}

func (p *Policy) endAllWaits(limitReadAt time.Time) {
	for _, name := range p.owed.Groups() {
		found := p.owed.Review(&owed.Reviewed{
			Now:          p.deps.Now(),
			Group:        new(p.groups.Peek(name)),
			LimitReadAt:  limitReadAt,
			EndsAllWaits: true,
		})
		for _, lost := range found.Lost {
			p.countLost(lost)
		}
	}
}
