package line

import (
	"encoding/binary"
	"math/bits"
	"strconv"
	"time"
)

// A line has about twenty numbers. These functions make eight digits at a time, where strconv makes two and then copies.

const (
	// exact is the largest integer that every JSON reader reads exactly.
	exact = 1 << 53
	// eightZeros is "00000000".
	eightZeros = 0x3030303030303030
)

// eightDigits returns the decimal digits of v, which must be below 10⁸. The first digit is in the lowest byte.
func eightDigits(v uint32) uint64 {
	// Each step splits all groups of digits in two. The factors with their shifts divide by 100 and by 10.
	fours := uint64(v/10000) | uint64(v%10000)<<32
	upperPairs := (fours * 5243 >> 19) & 0x0000007f_0000007f
	pairs := upperPairs | (fours-100*upperPairs)<<16
	upperDigits := (pairs * 205 >> 11) & 0x000f_000f_000f_000f
	return upperDigits | (pairs-10*upperDigits)<<8 | eightZeros
}

func appendUint(dst []byte, v uint64) []byte {
	if v < 10 {
		return append(dst, '0'+byte(v))
	}
	if v >= 1e8 {
		return binary.LittleEndian.AppendUint64(appendUint(dst, v/1e8), eightDigits(uint32(v%1e8)))
	}
	digits := eightDigits(uint32(v))
	leadingZeros := bits.TrailingZeros64(digits^eightZeros) / 8
	dst = binary.LittleEndian.AppendUint64(dst, digits>>(8*leadingZeros))
	return dst[:len(dst)-leadingZeros]
}

func appendInt(dst []byte, v int64) []byte {
	if v < 0 {
		return strconv.AppendInt(dst, v, 10)
	}
	return appendUint(dst, uint64(v))
}

// appendOffset appends a string if a JSON number would lose digits.
func appendOffset(dst []byte, v int64) []byte {
	if uint64(v) <= exact {
		return appendUint(dst, uint64(v))
	}
	if v >= -exact && v < 0 {
		return appendInt(dst, v)
	}
	return append(appendInt(append(dst, '"'), v), '"')
}

func appendMillis(dst []byte, d time.Duration) []byte {
	micros := uint64(max(d.Microseconds(), 0))
	decimals := uint32(eightDigits(uint32(micros%1000)) >> 40)
	return binary.LittleEndian.AppendUint32(appendUint(dst, micros/1000), decimals<<8|'.')
}
