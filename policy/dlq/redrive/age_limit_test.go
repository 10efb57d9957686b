package redrive

import (
	"strings"
	"testing"
	"time"

	"github.com/ackproxy/ackproxy/policy/dlq/letter"
)

func TestOlderAndNewerTakeATime(t *testing.T) {
	t.Parallel()
	info := &letter.Info{Time: time.Date(2020, 1, 15, 9, 30, 0, 0, time.Local)}
	inOtherZone := info.Time.In(time.FixedZone("", 11*3600)).Format(time.RFC3339)
	for terms, want := range map[string]bool{
		"newer=2020-01-15T09:30": true, "older=2020-01-15T09:30": false,
		"newer=2020-01-15T09:31": false, "older=2020-01-15T09:31": true,
		"newer=" + inOtherZone: true, "older=" + inOtherZone: false,
		"newer=2020-01-15 older=2020-01-16": true, "newer=2020-01-15 older=1h": true,
		"newer=00:00": false, "older=00:00": true,
	} {
		filter, err := ParseFilter(strings.Fields(terms))
		if got := filter.Match(info, time.Now()); err != nil || got != want {
			t.Errorf("%s: got %v and error %v, want %v", terms, got, err, want)
		}
	}

	for terms, want := range map[string]string{
		"newer=2020-01-16 older=2020-01-15": "earlier date",
		"newer=2020-01-15 older=2020-01-15": "earlier date",
		"newer=1h older=2020-01-15":         "earlier date",
		"newer=2020-13-01":                  "neither an age nor a time",
		"older=yesterday":                   "neither an age nor a time",
	} {
		if _, err := ParseFilter(strings.Fields(terms)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", terms, err, want)
		}
	}
}

// A redrive leaves a young dead letter for a later run. With a fixed time, that run would never come.
func TestOnlyAnAgeIsReachedByWaiting(t *testing.T) {
	t.Parallel()
	for term, want := range map[string]bool{"older=1h": true, "older=2020-01-15": false} {
		filter, err := ParseFilter([]string{term})
		if got := filter.Young(&letter.Info{Time: time.Now()}, time.Now()); err != nil || got != want {
			t.Errorf("%s: got young %v and error %v, want %v", term, got, err, want)
		}
	}
}
