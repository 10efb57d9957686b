package chaos

import (
	"cmp"
	"strconv"
	"strings"
	"time"

	"github.com/ackproxy/ackproxy/internal/settings"
)

// period is a period of time, counted from when the scenario was armed.
type period struct{ from, to time.Duration }

// UnmarshalText reads a period such as 10s..5m.
func (p *period) UnmarshalText(b []byte) error {
	from, to, two := strings.Cut(string(b), "..")
	var errs [2]error
	p.from, errs[0] = settings.ParseDuration(strings.TrimSpace(from))
	p.to, errs[1] = settings.ParseDuration(strings.TrimSpace(to))
	if !two || cmp.Or(errs[0], errs[1]) != nil || p.to <= p.from {
		return settings.InvalidValuef("write 10s..5m", "%q is not a time from one duration to a longer one", b)
	}
	return nil
}

// chance is a probability; 0: not set
type chance float64

// UnmarshalText reads a number greater than 0 and at most 1.
func (c *chance) UnmarshalText(b []byte) error {
	f, err := strconv.ParseFloat(string(b), 64)
	if err != nil || !(f > 0 && f <= 1) {
		return settings.InvalidValuef("write 0.05 for one in twenty", "%q is not a probability above 0 and up to 1", b)
	}
	*c = chance(f)
	return nil
}
