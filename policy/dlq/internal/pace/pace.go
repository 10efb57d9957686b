// Package pace says how many replayed records a share group can take. A member gets up to 500 waiting records at once,
// and all their locks run at once, so a backlog makes slow members repeat their work. Start with [Start].
package pace

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/ackproxy/ackproxy/internal/kafka/kafkaread"
	"github.com/ackproxy/ackproxy/internal/util/contexts"
	"github.com/ackproxy/ackproxy/policy/dlq/internal/groups"
)

// Obstacle says why a group cannot set the pace. It is empty if the group can.
type Obstacle string

// The obstacles.
const (
	Stopped    Obstacle = "stopped"    // no member subscribes to the topic
	Paused     Obstacle = "paused"     // only a proxy can tell
	Behind     Obstacle = "behind"     // it is far behind, or finishes nothing
	Unreadable Obstacle = "unreadable" // the brokers do not tell its members or offsets
)

const (
	defaultLock = 30 * time.Second // Kafka's
	// patienceLocks is how many lock durations a record may wait before its group counts as Behind.
	patienceLocks = 2
	// backlogSample is how long a group with old records is watched, since their timestamps can be wrong.
	backlogSample = time.Second
	membersMaxAge = 2 * time.Second

	minPause, maxPause = 10 * time.Millisecond, 500 * time.Millisecond
)

// CountCopies returns how many replayed records a partition has from an offset on, by any run.
type CountCopies func(partition int32, from int64) int64

// Pacer follows one group in one topic.
type Pacer struct {
	Obstacle Obstacle // once it is set, it stays

	client      *kafkaread.Client
	group       string
	topic       *kafkaread.Topic
	countCopies CountCopies
	lock        time.Duration

	members   int
	membersAt time.Time
	// recent has each partition's first offset that was not old at the start. It stands in for a start offset, which
	// the brokers do not have before the group's first acknowledgement.
	recent     []int64
	firstEnds  []int64
	samples    []sample // of the last lock duration
	progressAt time.Time
	idle       *sample // from IsIdle, until the next Room
}

// sample is the state of the group at one time. Only the differences between finished counts have a meaning.
type sample struct {
	at                              time.Time
	finishedRecords, finishedCopies int64
	waitingRecords, waitingCopies   int64
	oldRecords                      int64 // so many of the waiting records are before Pacer.recent, at least
}

// Start looks at a group.
func Start(ctx context.Context, client *kafkaread.Client, group string, topic *kafkaread.Topic, count CountCopies) *Pacer {
	p := &Pacer{client: client, group: group, topic: topic, countCopies: count}
	obstacle, err := p.findObstacle(ctx)
	switch {
	case errors.Is(err, kerr.GroupIDNotFound):
		p.Obstacle = Stopped
	case err != nil:
		p.Obstacle = Unreadable
	default:
		p.Obstacle = obstacle
	}

	p.progressAt = time.Now()
	return p
}

func (p *Pacer) findObstacle(ctx context.Context) (_ Obstacle, err error) {
	if err := p.readMembers(ctx); err != nil || p.members == 0 {
		return Stopped, err
	}

	p.lock = cmp.Or(groups.ReadLockDuration(ctx, p.client.Client, p.group), defaultLock)
	patience := patienceLocks * p.lock
	if p.recent, err = p.client.Offsets(ctx, p.topic, time.Now().Add(-patience).UnixMilli()); err != nil {
		return "", err
	}
	if p.firstEnds, err = p.client.Offsets(ctx, p.topic, kafkaread.End); err != nil {
		return "", err
	}

	first, err := p.readSample(ctx)
	if err != nil || first.oldRecords <= int64(p.members) {
		return "", err
	}
	if err := contexts.Sleep(ctx, backlogSample); err != nil {
		return "", err
	}
	second, err := p.readSample(ctx)
	finishedInPatience := (second.finishedRecords - first.finishedRecords) * int64(patience/backlogSample)
	if err != nil || finishedInPatience >= second.waitingRecords {
		return "", err
	}
	return Behind, nil
}

// Room returns how many further copies the group can take now. It means nothing once Obstacle is set.
func (p *Pacer) Room(ctx context.Context) int {
	var err error
	if time.Since(p.membersAt) > membersMaxAge {
		err = p.readMembers(ctx)
	}
	now, sampleErr := p.readSample(ctx)
	if cmp.Or(err, sampleErr) != nil {
		p.Obstacle = Unreadable
		return 0
	}

	p.skipIdleTime(now)
	p.addSample(now)
	if time.Since(p.progressAt) > patienceLocks*p.lock {
		p.Obstacle = Behind
		if p.members == 0 {
			p.Obstacle = Stopped
		}
	}
	return int(max(window(p.samples[0], now, max(p.members, 1), p.lock)-now.waitingCopies, 0))
}

// IsIdle reports whether the group has finished all copies. If so, the time until the next Room does not lower its
// pace. A sender that is busy elsewhere meanwhile would otherwise take its own slowness for the group's.
func (p *Pacer) IsIdle(ctx context.Context) bool {
	now, err := p.readSample(ctx)
	if err == nil && now.waitingCopies == 0 {
		p.idle = &now
	}
	return p.idle != nil
}

// skipIdleTime skips at most a lock duration, so that a pace that is much older is forgotten.
func (p *Pacer) skipIdleTime(now sample) {
	if p.idle == nil {
		return
	}
	for i := range p.samples {
		p.samples[i].at = p.samples[i].at.Add(min(now.at.Sub(p.idle.at), p.lock))
		p.samples[i].finishedRecords += now.finishedRecords - p.idle.finishedRecords
	}
	p.idle = nil
}

func (p *Pacer) addSample(now sample) {
	isFirst := len(p.samples) == 0
	if isFirst || now.waitingCopies == 0 || now.finishedCopies > p.samples[len(p.samples)-1].finishedCopies {
		p.progressAt = now.at
	}

	p.samples = append(p.samples, now)
	for len(p.samples) > 1 && now.at.Sub(p.samples[1].at) >= p.lock { // acknowledgements come in lumps
		p.samples = p.samples[1:]
	}
}

// window returns how many copies may be unfinished: one for each member, plus what one member finishes in a quarter of
// the lock duration, since one member can get them all. It grows only with finished copies, because jobs that have
// failed may be much slower than the others. But each round waits behind the group's own backlog, so it may be as large
// as that.
func window(before, now sample, members int, lock time.Duration) int64 {
	elapsed := max(now.at.Sub(before.at), time.Millisecond)
	recordsPerMember := float64(now.finishedRecords-before.finishedRecords) / float64(members)
	inQuarterLock := int64(recordsPerMember * float64(lock/4) / float64(elapsed))
	proven := (now.finishedCopies - before.finishedCopies) * 3 / 4
	ownBacklog := now.waitingRecords - now.waitingCopies
	return int64(members) + max(min(inQuarterLock, max(proven, ownBacklog)), 0)
}

// HasMembers reports whether a member subscribed to the topic at the latest look.
func (p *Pacer) HasMembers() bool { return p.members > 0 }

// Pause returns how long to wait before Room is worth another call.
func (p *Pacer) Pause() time.Duration {
	return min(max(time.Since(p.progressAt)/2, minPause), maxPause)
}
