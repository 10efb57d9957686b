package dlq

import (
	"time"

	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/dlq/internal/groups"
	"github.com/ackproxy/ackproxy/policy/dlq/internal/history"
	"github.com/ackproxy/ackproxy/policy/dlq/internal/owed"
	"github.com/ackproxy/ackproxy/policy/dlq/letter"
)

// If the proxy is killed while a last attempt is on its way, the broker archives a record that nobody has seen. So a job
// with rounds is saved before the Release that leads to its last attempt. The next process gives it a round, unless it
// sees that attempt, or another proxy has noted its Accept.

const (
	// maxSaveWait keeps a slow disk from holding up Releases.
	maxSaveWait = 200 * time.Millisecond
	// maxClockSkew is how far the clocks of two proxies may differ.
	maxClockSkew = 5 * time.Second
)

// findRetriedDestination reports whether the job of a dead letter gets rounds.
func (p *Policy) findRetriedDestination(deadLetter *letter.Letter) (to destination, isRetried bool) {
	if !p.hasRetries {
		return destination{}, false
	}
	to, err := p.config.resolveDestination(deadLetter)
	return to, err == nil && to.retry != nil
}

// shouldAwaitLastAttempt is about a delivery that is released.
func (p *Policy) shouldAwaitLastAttempt(released *letter.Letter, group *groups.Settings) bool {
	isNextToLast := group.LimitIsKnown && int(released.DeliveryCount) == group.Limit-1
	if !isNextToLast || !p.config.Infer || !p.seesDeliveries() {
		return false
	}
	_, isRetried := p.findRetriedDestination(released)
	return isRetried
}

// awaitSave returns when the file has the present table of owed letters.
func (p *Policy) awaitSave() {
	if p.outbox.Spool() == nil {
		return
	}
	saved := *p.nextSave.Load()
	p.saves.wake()
	select {
	case <-saved:
	case <-time.After(maxSaveWait):
	}
}

// describeLostAttempt makes a saved Release describe the attempt that followed it. Its time stays before that attempt,
// so that the note of an Accept covers it.
func describeLostAttempt(saved *owed.Entry) {
	saved.LastAttempt = owed.MayBeLost
	saved.Letter.Time = saved.AcquiredAt
	saved.Letter.Reason = letter.LockExpiredAtLimit
	saved.Letter.Cause = letter.CauseEndNotLogged
	saved.Letter.Message = messageEndNotLogged
}

// noteAcceptOfLastAttempt is for the proxy that has released the job before, in case that one is killed.
func (p *Policy) noteAcceptOfLastAttempt(req *policy.Request, decided *policy.Decided, accepted *policy.Acquisition) {
	if !p.hasRetries || !isRedelivery(*accepted) {
		return
	}
	group := p.groups.Peek(string(req.GroupID))
	if int(accepted.DeliveryCount) < group.Limit {
		return
	}
	to, isRetried := p.findRetriedDestination(&letter.Letter{Group: group.Name, Topic: decided.Topic, Principal: req.Principal.Name})
	if !isRetried {
		return
	}

	note := cancellation{
		kind:        history.Accepted,
		partition:   owed.Partition{Group: group.Name, PartitionID: policy.PartitionID{Topic: decided.TopicID, Index: decided.Index}},
		untilMs:     p.deps.Now().Add(maxClockSkew).UnixMilli(),
		sourceTopic: decided.Topic,
		destination: to.deadLetterTopic,
		isScheduled: true,
	}
	for note.offset = accepted.First; note.offset <= min(accepted.Last, accepted.First+maxQueued); note.offset++ {
		p.queueCancellations([]cancellation{note})
	}
}
