package dlq

import (
	"slices"
	"time"

	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/dlq/internal/groups"
)

// A delivery limit can be lowered at any time, and the broker applies it at once. Reading it before each Release would slow all retries. So the policy reads it afterwards, and writes the dead letters that turn out to be missing.

// recheckPause is the shortest time between two such reads of a group's settings.
const recheckPause = 500 * time.Millisecond

// recheck queues deliveries that ended below the known limit. No broker has a limit below 2.
func (p *Policy) recheck(g *groups.Settings, r archivedRun) {
	if g.Readable && r.letter.DeliveryCount >= 2 && !p.rechecks.add(r) {
		p.notices.Say("too many records are released to check them all: if a delivery limit is lowered now, some get no dead letter", time.Hour)
	}
}

// recheckReleases queues the Releases of the request that get no dead letter.
func (w *work) recheckReleases() {
	if !w.group.Readable {
		return
	}
	for i := range w.request.Partitions {
		p := &w.request.Partitions[i]
		for _, r := range w.policy.config.candidates(p) {
			isReleaseBelowLimit := r.asked == policy.Release && int(r.DeliveryCount) < w.group.Limit
			alreadyForwarded := r.Forwarded == policy.Release || r.Forwarded == policy.Reject
			if isReleaseBelowLimit && !alreadyForwarded {
				w.recheck(p, &item{offset: r.First, asked: policy.Release, count: r.DeliveryCount, acquired: r.Acquired}, r.Last)
			}
		}
	}
}

// recheckDelayed queues a Release again once the broker has it, because the limit may have been lowered during its delay.
func (p *Policy) recheckDelayed(r *policy.Request, d *policy.Decided, piece *policy.Piece) {
	i := slices.IndexFunc(r.Held, func(h policy.Held) bool { return h.TopicID == d.TopicID && h.Partition == d.Index })
	if i < 0 {
		return
	}
	released := &policy.Partition{TopicID: d.TopicID, Topic: d.Topic, Index: d.Index, Acquired: r.Held[i].Acquired,
		Ranges: []policy.Range{{First: piece.First, Last: piece.Last, Type: policy.Release}}}
	if piece.Asked != policy.Release {
		released.Changed = []policy.Piece{*piece}
	}
	w := &work{policy: p, request: r, began: p.deps.Now(), group: p.groups.Peek(string(r.GroupID))}
	for _, run := range p.config.candidates(released) {
		l := w.letter(released, &item{offset: run.First, asked: policy.Release, count: run.DeliveryCount})
		p.recheck(&w.group, archivedRun{letter: *l, last: run.Last, acquired: run.Acquired, existed: true, again: true})
	}
}

// recheck queues the offsets from it.offset to last. Their records are fetched again if they are needed.
func (w *work) recheck(p *policy.Partition, it *item, last int64) {
	w.policy.recheck(&w.group, archivedRun{letter: *w.letter(p, it), last: last, acquired: it.acquired, existed: true})
}

// recheckAll reads the limits again, and queues the records that have reached their limit as archived.
func (p *Policy) recheckAll(all []archivedRun) {
	reads := map[string]<-chan struct{}{}
	for i := range all {
		if name := all[i].letter.Group; reads[name] == nil {
			reads[name] = p.groups.Refresh(name)
		}
	}
	for _, r := range all {
		<-reads[r.letter.Group]
		if int(r.letter.DeliveryCount) >= p.groups.Peek(r.letter.Group).Limit {
			p.archive(r)
		}
	}
	p.tasks.Sleep(recheckPause)
}
