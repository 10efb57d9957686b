package serde

import (
	"errors"
	"fmt"
	"math/big"
	"regexp"
	"strconv"
	"strings"
)

// maxDigits limits the digits of a decimal, because converting them takes more than linear time.
const maxDigits = 2000

var numberSyntax = regexp.MustCompile(`^(-?)([0-9]+)(?:\.([0-9]+))?(?:[eE]([-+]?[0-9]{1,9}))?$`)

// number is an exact decimal number: digits × 10^exponent.
type number struct {
	sign     string
	digits   string // without leading and trailing zeros, so empty for zero
	exponent int
	scale    int // how many decimal places were written
}

func parseNumber(text string) (n number, ok bool) {
	parts := numberSyntax.FindStringSubmatch(text)
	if parts == nil {
		return number{}, false
	}

	exponent, _ := strconv.Atoi(parts[4]) // 0 if there is none
	scale := len(parts[3]) - exponent
	padded := strings.TrimLeft(parts[2]+parts[3], "0")
	n = number{sign: parts[1], digits: strings.TrimRight(padded, "0"), scale: max(scale, 0)}
	if n.digits != "" {
		n.exponent = len(padded) - len(n.digits) - scale
	}
	return n, true
}

// canonicalNumber returns the same text for all spellings of a number, such as 1.50 and 15e-1.
func canonicalNumber(text string) string {
	n, ok := parseNumber(text)
	if !ok {
		return text
	}
	return n.sign + n.digits + "e" + strconv.Itoa(n.exponent)
}

// unscaled returns n × 10^scale, which must be a whole number.
func (n number) unscaled(scale int) (*big.Int, error) {
	if n.digits == "" {
		return new(big.Int), nil
	}

	zeros := n.exponent + scale
	switch {
	case zeros < 0 && scale == 0:
		return nil, errors.New("must be a whole number")
	case zeros < 0:
		return nil, fmt.Errorf("would be rounded, because it has a scale of %d decimal places", scale)
	case len(n.digits)+zeros > maxDigits:
		return nil, errors.New("has too many digits")
	}

	unscaled, _ := new(big.Int).SetString(n.sign+n.digits+strings.Repeat("0", zeros), 10)
	return unscaled, nil
}

func countDigits(n *big.Int) int {
	return len(strings.TrimPrefix(n.String(), "-"))
}

// isPrintableDecimal reports whether a decimal has few enough digits for appendDecimal.
func isPrintableDecimal(twosComplement []byte, scale int64) bool {
	return len(twosComplement) <= maxDigits/3 && scale >= -maxDigits && scale <= maxDigits
}

// appendDecimal writes a string, because most readers of JSON would round a number, or drop the zero of 12.50.
func appendDecimal(out, twosComplement []byte, scale int) []byte {
	unscaled := fromTwosComplement(twosComplement)
	out = append(out, '"')
	if unscaled.Sign() < 0 {
		out = append(out, '-')
	}

	digits := unscaled.Abs(unscaled).String()
	if scale <= 0 {
		out = append(out, digits...)
		out = append(out, strings.Repeat("0", -scale)...)
		return append(out, '"')
	}

	digits = strings.Repeat("0", max(scale+1-len(digits), 0)) + digits
	point := len(digits) - scale
	out = append(out, digits[:point]...)
	out = append(out, '.')
	out = append(out, digits[point:]...)
	return append(out, '"')
}

func powerOfTwo(exponent int) *big.Int {
	return new(big.Int).Lsh(big.NewInt(1), uint(exponent))
}

func fromTwosComplement(data []byte) *big.Int {
	n := new(big.Int).SetBytes(data)
	if len(data) > 0 && data[0] >= 0x80 {
		n.Sub(n, powerOfTwo(8*len(data)))
	}
	return n
}

// toTwosComplement returns at least minSize bytes, and more only if n needs them.
func toTwosComplement(n *big.Int, minSize int) []byte {
	if n.Sign() >= 0 {
		size := max(n.BitLen()/8+1, minSize)
		return n.FillBytes(make([]byte, size))
	}

	size := max(new(big.Int).Not(n).BitLen()/8+1, minSize)
	wrapped := new(big.Int).Add(n, powerOfTwo(8*size))
	return wrapped.FillBytes(make([]byte, size))
}
