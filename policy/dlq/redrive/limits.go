package redrive

import (
	"cmp"
	"context"
	"fmt"
	"hash/maphash"
	"math"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/dlq/internal/groups"
)

// A proxy that does not know a group's delivery limit writes uncertain dead letters, and many of their records are
// delivered again. This file decides which of them were last deliveries.

// ConfiguredLimit returns the delivery limit that the user has written for a group, or 0. The brokers' limit wins.
type ConfiguredLimit func(group string) int

const (
	// higherCountWindow is how long before and after it a dead letter shows that its group's limit is that high.
	higherCountWindow = time.Hour
	// limitMaxAge spares the brokers, which log each refusal.
	limitMaxAge = time.Minute
	// maxLimitReads bounds the requests for the groups that a writer of dead letters can make up.
	maxLimitReads = 1000
)

// deliveryLimits has the evidence about the limits of groups. The zero value has none.
type deliveryLimits struct {
	configured ConfiguredLimit // may be nil
	groups     map[string]*groupLimit
	highCounts map[countWindow]map[int16]timeSpan // of the dead letters beyond the default limit

	// lastFailures has the highest delivery of each record that is not closed, by recordHash. nil: the caller compares
	// the dead letters of a record itself.
	lastFailures map[uint64]failedDelivery
}

// groupLimit is what the brokers have said about a group with uncertain dead letters.
type groupLimit struct {
	limit  int // 0: it cannot be read
	readAt time.Time
}

type countWindow struct {
	dlqTopic, group string
	number          int64 // of windows since 1970
}

type timeSpan struct{ firstMs, lastMs int64 }

type failedDelivery struct {
	atMs  int64
	count int16 // certainCount if the dead letter is not uncertain
}

const certainCount = math.MaxInt16

// failedCount returns failedDelivery.count.
func (dead *deadLetter) failedCount() int16 {
	if dead.LimitUnknown {
		return dead.DeliveryCount
	}
	return certainCount
}

func newDeliveryLimits(configured ConfiguredLimit) deliveryLimits {
	return deliveryLimits{
		configured:   configured,
		groups:       map[string]*groupLimit{},
		highCounts:   map[countWindow]map[int16]timeSpan{},
		lastFailures: map[uint64]failedDelivery{},
	}
}

func (dead *deadLetter) recordHash() uint64 {
	return maphash.Comparable(idSeed, dead.acceptanceKey("", dead.dlqTopic))
}

// addLetter reports whether a dead letter is evidence against others. isSourceHere says that the cluster of the dead
// letters has the source topic too, and so the group.
func (l *deliveryLimits) addLetter(dead *deadLetter, isSourceHere bool) (isEvidence bool) {
	if dead.DeliveryCount < policy.MinDeliveryLimit {
		return false
	}

	if !dead.isClosed() {
		l.addFailure(dead)
		if dead.LimitUnknown && isSourceHere && l.groups[dead.Group] == nil && len(l.groups) < maxLimitReads {
			l.groups[dead.Group] = &groupLimit{}
		}
	}
	if dead.DeliveryCount <= policy.DefaultDeliveryLimit {
		return false
	}

	atMs := dead.Time.UnixMilli()
	window := countWindow{dlqTopic: dead.dlqTopic, group: dead.Group, number: atMs / higherCountWindow.Milliseconds()}
	if l.highCounts[window] == nil {
		l.highCounts[window] = map[int16]timeSpan{}
	}
	span := cmp.Or(l.highCounts[window][dead.DeliveryCount], timeSpan{firstMs: atMs, lastMs: atMs})
	l.highCounts[window][dead.DeliveryCount] = timeSpan{firstMs: min(span.firstMs, atMs), lastMs: max(span.lastMs, atMs)}
	return true
}

func (l *deliveryLimits) addFailure(dead *deadLetter) {
	if l.lastFailures == nil {
		return
	}

	l.lastFailures[dead.recordHash()] = l.lastFailure(dead)
}

// lastFailure returns the highest delivery among a dead letter and the known ones of its record.
func (l *deliveryLimits) lastFailure(dead *deadLetter) failedDelivery {
	last := failedDelivery{atMs: dead.Time.UnixMilli(), count: dead.failedCount()}
	if other := l.lastFailures[dead.recordHash()]; other.count > last.count {
		return other
	}
	return last
}

// readFromBrokers reads the limits that the dead letters so far need, and reports whether one has changed. A missing
// permission is no error.
func (l *deliveryLimits) readFromBrokers(ctx context.Context, client *kgo.Client) (hasChanged bool, err error) {
	for name, group := range l.groups {
		if time.Since(group.readAt) < limitMaxAge {
			continue
		}

		limit, err := groups.ReadDeliveryLimit(ctx, client, name)
		if err != nil {
			return hasChanged, fmt.Errorf("read the delivery limit of the group %q: %w", name, err)
		}
		hasChanged = hasChanged || limit != group.limit
		*group = groupLimit{limit: limit, readAt: time.Now()}
	}
	return hasChanged, nil
}

// limitOf returns the limit of a group, or 0 if it is not known.
func (l *deliveryLimits) limitOf(group string) int {
	if read := l.groups[group]; read != nil && read.limit > 0 {
		return read.limit
	}
	if l.configured == nil {
		return 0
	}
	return l.configured(group)
}

// isUnconfirmed reports whether the record of a dead letter may have been delivered again after all its dead letters.
func (l *deliveryLimits) isUnconfirmed(dead *deadLetter) bool {
	if !dead.LimitUnknown {
		return false
	}

	last := l.lastFailure(dead)
	if limit := l.limitOf(dead.Group); limit > 0 {
		return int(last.count) < limit
	}
	return last.count < policy.DefaultDeliveryLimit || l.hasHigherCount(dead, last)
}

// needsHigherCounts reports whether only the other dead letters of its group can make one unconfirmed.
func (l *deliveryLimits) needsHigherCounts(dead *deadLetter) bool {
	return dead.LimitUnknown && dead.DeliveryCount >= policy.DefaultDeliveryLimit && l.limitOf(dead.Group) == 0
}

func (l *deliveryLimits) hasHigherCount(dead *deadLetter, failed failedDelivery) bool {
	windowMs := higherCountWindow.Milliseconds()
	for number := failed.atMs/windowMs - 1; number <= failed.atMs/windowMs+1; number++ {
		for count, span := range l.highCounts[countWindow{dlqTopic: dead.dlqTopic, group: dead.Group, number: number}] {
			if count > failed.count && span.firstMs <= failed.atMs+windowMs && span.lastMs >= failed.atMs-windowMs {
				return true
			}
		}
	}
	return false
}
