package rules

import (
	"strconv"
	"strings"
	"time"

	"github.com/ackproxy/ackproxy/internal/settings"
)

// The bounds of a Rate: about one record a day, and more than any member can take.
const minRate, maxRate = 1e-5, 1e9

// Rate is a number of records a second.
type Rate float64

// UnmarshalText reads 3, 0.5 or 1/60.
func (r *Rate) UnmarshalText(b []byte) error {
	const hint = "write records per second, such as 3, 0.5 or 1/60"
	top, bottom, fraction := strings.Cut(string(b), "/")
	if !fraction {
		bottom = "1"
	}

	records, badTop := strconv.ParseFloat(strings.TrimSpace(top), 64)
	seconds, badBottom := strconv.ParseFloat(strings.TrimSpace(bottom), 64)
	rate := records / seconds
	switch {
	case badTop != nil || badBottom != nil:
		return settings.InvalidValuef(hint, "%q is not a number", b)
	case rate == 0:
		return settings.InvalidValuef("write a higher rate, or pause: true", "a rate cannot be 0")
	case rate >= minRate && rate <= maxRate:
		*r = Rate(rate)
		return nil
	}

	return settings.InvalidValuef(hint, "the rate %s is out of range", b)
}

// Time is a time that was written with its zone. Proxies may run in other zones than the person who writes it.
type Time struct{ utc time.Time }

// Before reports whether t is the earlier time.
func (t *Time) Before(other *Time) bool { return t.utc.Before(other.utc) }

// UnmarshalText reads RFC 3339, also with a space in place of the T, without seconds, or with a zone as date(1) prints
// it.
func (t *Time) UnmarshalText(b []byte) error {
	text := strings.ToUpper(strings.TrimSpace(string(b)))
	if before, found := strings.CutSuffix(text, "UTC"); found {
		text = before + "Z"
	}

	text = strings.Replace(text, " ", "T", 1)
	text = strings.ReplaceAll(text, " ", "")
	for _, clock := range []string{"2006-01-02T15:04:05", "2006-01-02T15:04"} {
		for _, zone := range []string{"Z07:00", "Z0700", "Z07"} {
			if parsed, err := time.Parse(clock+zone, text); err == nil {
				t.utc = parsed.UTC()
				return nil
			}
		}
		if _, err := time.Parse(clock, text); err == nil {
			return settings.InvalidValuef("add Z for UTC, or an offset such as +01:00", "the time %s has no zone", b)
		}
	}

	return settings.InvalidValuef("write date, time and zone, as in 2099-01-05T09:30:00Z", "%q is not a time", b)
}

// UTC returns the time. It is zero for nil.
func (t *Time) UTC() time.Time {
	if t == nil {
		return time.Time{}
	}
	return t.utc
}
