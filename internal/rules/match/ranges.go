package match

import (
	"fmt"
	"math"
	"strconv"
	"strings"

	"github.com/ackproxy/ackproxy/internal/settings"
)

// Offsets is a range of offsets, including both ends.
type Offsets struct{ first, last int64 }

// UnmarshalText reads a range such as 1000..2000, or a single offset.
func (o *Offsets) UnmarshalText(b []byte) (err error) {
	o.first, o.last, err = parseRange(string(b), math.MaxInt64, "write 1000..2000, 1000.. or an offset")
	return err
}

// Counts is a range of delivery counts, including both ends.
type Counts struct{ low, high int16 }

// UnmarshalText reads 2, 1..3, 2.. or any.
func (c *Counts) UnmarshalText(b []byte) error {
	const hint = "write 1, 2..3, 2.. or any"
	text := string(b)
	if text == "any" {
		text = "1.."
	}

	low, high, err := parseRange(text, math.MaxInt16, hint)
	if err == nil && low == 0 {
		err = settings.InvalidValuef(hint, "deliveries are counted from 1 on")
	}

	c.low = int16(low)
	c.high = int16(high)
	return err
}

// parseRange reads a range of whole numbers such as 10..20. Both must be from 0 to maxValue. If the second number is
// missing, it is maxValue. A single number is a range with one element.
func parseRange(text string, maxValue int64, hint string) (low, high int64, err error) {
	from, to, isRange := strings.Cut(text, "..")
	if !isRange {
		to = from
	}

	low, err = strconv.ParseInt(strings.TrimSpace(from), 10, 64)
	high = maxValue
	if err == nil && strings.TrimSpace(to) != "" {
		high, err = strconv.ParseInt(strings.TrimSpace(to), 10, 64)
	}

	isInOrder := 0 <= low && low <= high && high <= maxValue
	if err != nil || !isInOrder {
		return 0, 0, settings.InvalidValuef(hint, "%q is not a range from a lower number to a higher one", text)
	}
	return low, high, nil
}

// formatRange writes a range as rules do.
func formatRange(low, high, maxValue int64) string {
	switch high {
	case low:
		return fmt.Sprint(low)
	case maxValue:
		return fmt.Sprintf("%d..", low)
	}
	return fmt.Sprintf("%d..%d", low, high)
}
