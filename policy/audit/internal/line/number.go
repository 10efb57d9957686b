package line

import (
	"strconv"
	"time"
)

// maxExactJSONInt is the largest integer that every JSON reader reads exactly.
const maxExactJSONInt = 1 << 53

func appendUint(dst []byte, v uint64) []byte { return strconv.AppendUint(dst, v, 10) }
func appendInt(dst []byte, v int64) []byte   { return strconv.AppendInt(dst, v, 10) }

// appendOffset appends a string if a JSON number would lose digits.
func appendOffset(dst []byte, v int64) []byte {
	if -maxExactJSONInt <= v && v <= maxExactJSONInt {
		return appendInt(dst, v)
	}
	return append(appendInt(append(dst, '"'), v), '"')
}

// appendMillis appends a duration in milliseconds, with three decimals.
func appendMillis(dst []byte, d time.Duration) []byte {
	micros := uint64(max(d.Microseconds(), 0))
	dst = appendUint(dst, micros/1000)
	return appendDecimals(dst, micros%1000, 1000)
}

// appendDecimals appends a point and the decimals of the fraction numerator/denominator. denominator is a power of ten.
func appendDecimals(dst []byte, numerator, denominator uint64) []byte {
	point := len(dst)
	dst = appendUint(dst, denominator+numerator) // the leading 1 keeps the zeros after it
	dst[point] = '.'
	return dst
}
