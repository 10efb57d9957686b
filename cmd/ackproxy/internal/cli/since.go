package cli

import (
	"errors"
	"time"

	"github.com/ackproxy/ackproxy/internal/settings"
	"github.com/ackproxy/ackproxy/internal/util/timetext"
)

// Since is the value of --since: an age, or a time. It implements pflag.Value.
type Since struct {
	Time time.Time // zero if it is not set
	text string
}

// String returns the value as it was written.
func (s *Since) String() string { return s.text }

// Type returns the placeholder for the value in the help.
func (s *Since) Type() string { return "AGE|TIME" }

// Set parses an age such as 7d, or a time, which is local unless it has a zone, and today's unless it has a date.
func (s *Since) Set(text string) error {
	s.text = text
	now := time.Now()
	if text == "now" {
		s.Time = now
		return nil
	}
	if age, err := settings.ParseDuration(text); err == nil && age > 0 {
		s.Time = now.Add(-age)
		return nil
	}

	if at, isTime := timetext.Parse(text, now); isTime {
		s.Time = at
		return nil
	}
	return errors.New("write an age such as 90m or 7d, or a time such as 2026-01-15T09:30")
}
