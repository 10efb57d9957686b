package redrive

import (
	"fmt"
	"time"

	"github.com/ackproxy/ackproxy/internal/settings"
	"github.com/ackproxy/ackproxy/internal/util/timetext"
)

// ageLimit is the value of the filters older and newer: an age, or a fixed time.
type ageLimit struct {
	age time.Duration
	at  time.Time // zero for an age
}

func parseAgeLimit(text string) (ageLimit, error) {
	if at, isTime := timetext.Parse(text, time.Now()); isTime && !at.IsZero() {
		return ageLimit{at: at}, nil
	}

	age, err := settings.ParseDuration(text)
	if err != nil {
		return ageLimit{}, fmt.Errorf("%q is neither an age nor a time (write 90m, 7d or 2026-01-15T09:30)", text)
	}
	return ageLimit{age: age}, nil
}

func (l ageLimit) cutoff(now time.Time) time.Time {
	if l.at.IsZero() {
		return now.Add(-l.age)
	}
	return l.at
}

// isOlder leaves a fixed time itself to newer, so that newer with the time of a dead letter selects that dead letter.
func (l ageLimit) isOlder(failedAt, now time.Time) bool {
	if l.at.IsZero() {
		return now.Sub(failedAt) >= l.age
	}
	return failedAt.Before(l.at)
}
