package kafkaread

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
)

// leaderTimeout is how long a partition may fail, while the cluster responds, before it counts as offline. A change of
// leaders takes less.
const leaderTimeout = 3 * time.Second

// Offline has the partitions of a topic that could not be read, each with the reason.
type Offline map[int32]error

// SkipOffline makes cursors and Offsets leave out the partitions that have no working leader, instead of failing after
// Timeout. Such a partition looks empty from then on, so the caller must report what Unread returns.
func (t *Topic) SkipOffline() { t.Offline = Offline{} }

// tryMarkOffline leaves out a partition that has no leader or has failed for too long, and reports whether it did. The
// leaders must be up to date.
func (t *Topic) tryMarkOffline(partition int32, since time.Time, reason error) bool {
	if t.Offline == nil || (t.Leaders[partition] >= 0 && time.Since(since) < leaderTimeout) {
		return false
	}
	t.Offline[partition] = reason
	return true
}

// OfflineError names what was left out of a topic.
type OfflineError struct {
	Topic      string
	Partitions []int32
	Cause      error // for the first partition
}

// Unread returns an *OfflineError, or nil if no partition was left out.
func (t *Topic) Unread() error {
	if len(t.Offline) == 0 {
		return nil
	}
	partitions := slices.Sorted(maps.Keys(t.Offline))
	return &OfflineError{Topic: t.Name, Partitions: partitions, Cause: t.Offline[partitions[0]]}
}

// Error implements error.
func (e *OfflineError) Error() string {
	const maxListed = 12
	var numbers []string
	for _, p := range e.Partitions[:min(len(e.Partitions), maxListed)] {
		numbers = append(numbers, fmt.Sprint(p))
	}

	which := "partitions " + strings.Join(numbers, ", ")
	if n := len(e.Partitions); n == 1 {
		which = "partition " + numbers[0]
	} else if n > maxListed {
		which += fmt.Sprintf(" and %d more", n-maxListed)
	}

	reason := e.Cause.Error()
	if errors.Is(e.Cause, kerr.LeaderNotAvailable) {
		reason = "no leader"
	}
	return fmt.Sprintf("%s of %s cannot be read (%s)", which, e.Topic, reason)
}
