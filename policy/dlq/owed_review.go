package dlq

import (
	"slices"
	"time"

	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/dlq/internal/owed"
)

const (
	minReviewInterval = 50 * time.Millisecond
	// idleFactor keeps the review of a large table to a tenth of the time.
	idleFactor = 10
	// minLimitReadInterval is the shortest time between two reads of a group's settings for failed deliveries.
	minLimitReadInterval  = 500 * time.Millisecond
	unplacedRetryInterval = time.Second
	// warnInterval is for warnings about a lasting state.
	warnInterval = time.Hour
)

// report puts some offsets of a delivery into the table of owed letters. It never waits.
func (p *Policy) report(first, last int64, entry *owed.Entry) {
	for _, refused := range p.owed.Apply(entry.Partition(), first, last, owed.Reported{Entry: entry}) {
		p.countRefused(refused)
	}

	p.reviews.wake()
	if entry.State == owed.Due {
		p.firstAttempts.wake()
	}
}

// copyRecords is for records that wait for longer than the proxy keeps them.
func (p *Policy) copyRecords(run owed.Run) (copies policy.Records, fitted bool) {
	return owed.CopyRecords(run, p.spoolReserve, p.config.MaxLetters)
}

// reviewer lets time pass in the table of owed letters, and wakes those who write and save it.
type reviewer struct {
	*Policy
	limitReads map[string]*limitRead // by group
	retriedAt  time.Time
}

// limitRead is the latest read of a group's delivery limit that failed deliveries have asked for.
type limitRead struct {
	begunAt    time.Time
	done       <-chan struct{} // nil: it has ended
	finishedAt time.Time       // when the latest read began that has ended
}

// reviewUntilIdle runs while the table has entries, or a group is held.
func (p *Policy) reviewUntilIdle() {
	r := reviewer{Policy: p}
	for {
		startedAt := time.Now()
		r.reviewAllGroups()
		p.updateHolds()
		r.wakeWorkers()

		isIdle := p.owed.Len() == 0 && len(p.HeldGroups()) == 0
		if !p.tasks.Sleep(max(minReviewInterval, idleFactor*time.Since(startedAt))) || isIdle {
			return
		}
	}
}

func (r *reviewer) reviewAllGroups() {
	crowdingGroups := r.owed.CrowdingGroups()
	limitReads := map[string]*limitRead{}
	for _, name := range r.owed.Groups() {
		read := r.limitReads[name]
		if read == nil {
			read = &limitRead{}
		}
		limitReads[name] = read
		r.reviewGroup(name, read, slices.Contains(crowdingGroups, name))
	}

	for name, read := range r.limitReads { // a group's failures come and go, but its reads must stay rare
		if read.done != nil || r.deps.Now().Sub(read.begunAt) < minLimitReadInterval {
			read.checkDone()
			limitReads[name] = read
		}
	}
	r.limitReads = limitReads
}

func (r *reviewer) reviewGroup(name string, read *limitRead, isCrowding bool) {
	read.checkDone() // before the settings are taken, so that they have its result
	found := r.owed.Review(&owed.Reviewed{
		Now:          r.deps.Now(),
		Group:        new(r.groups.Peek(name)),
		LimitReadAt:  read.finishedAt,
		IsStopping:   r.sourceUrgency.SkipsBackoff(),
		EndsAllWaits: isCrowding,
	})

	if found.AwaitsLimitRead && read.done == nil && r.deps.Now().Sub(read.begunAt) >= minLimitReadInterval {
		read.begunAt = r.deps.Now()
		read.done = r.groups.Refresh(name)
	}
	for _, lost := range found.Lost {
		r.countLost(lost)
	}
	for _, waiting := range found.WithoutCopies {
		r.copyRecordsOfLapse(waiting)
	}
}

func (read *limitRead) checkDone() {
	select {
	case <-read.done:
		read.done = nil
		read.finishedAt = read.begunAt
	default:
	}
}

// copyRecordsOfLapse is for records that could not be read when their lapse was reported.
func (p *Policy) copyRecordsOfLapse(run owed.Run) {
	copies, fitted := p.copyRecords(run)
	p.owed.Apply(run.Value.Partition(), run.First, run.Last, owed.Copied{Entry: run.Value, Records: copies})
	if !fitted && p.source == nil {
		p.notices.Send(p.log.Warn().Str("group", run.Value.Letter.Group), warnInterval,
			"too many failed records wait for a higher delivery count, so their dead letters may lack the payload "+
				"(set source, or group.delivery_limit)")
	}
}

func (r *reviewer) wakeWorkers() {
	if r.owed.Count(owed.Due) != 0 {
		r.firstAttempts.wake()
	}
	if r.owed.Count(owed.Unplaced, owed.Denied) != 0 && time.Since(r.retriedAt) >= unplacedRetryInterval && !r.retries.isBusy() {
		r.retriedAt = time.Now()
		r.retries.wake()
	}
	if r.outbox.Spool() != nil && r.owed.HasUnsavedChanges() {
		r.saves.wake()
	}
}
