package serde

import (
	"encoding/base64"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"math"
	"regexp"
	"strconv"
	"time"
)

// This file has the JSON forms of the scalars that Avro and Protobuf share, in both directions.

// appendString replaces invalid UTF-8 by U+FFFD.
func appendString[T string | []byte](out []byte, text T) []byte {
	out, _ = jsontext.AppendQuote(out, text)
	return out
}

// memberPrefix returns the JSON that comes before the value of a member.
func memberPrefix(name string) string {
	return string(appendString(nil, name)) + ":"
}

func appendBase64(out, data []byte) []byte {
	out = append(out, '"')
	out = base64.StdEncoding.AppendEncode(out, data)
	return append(out, '"')
}

func appendFloat(out []byte, f float64, bits int) []byte {
	switch {
	case math.IsNaN(f):
		return append(out, `"NaN"`...)
	case math.IsInf(f, 1):
		return append(out, `"Infinity"`...)
	case math.IsInf(f, -1):
		return append(out, `"-Infinity"`...)
	}
	return jsontext.AppendFloat(out, f, bits)
}

// The seconds of the years 1 to 9999, which are all that RFC 3339 can write.
const minUnixSeconds, maxUnixSeconds = -62135596800, 253402300799

func appendTime(out []byte, t time.Time, layout string) []byte {
	out = append(out, '"')
	out = t.UTC().AppendFormat(out, layout)
	return append(out, '"')
}

// wrongType returns the error for a node that is not what its field needs.
func (n *node) wrongType(wanted string) error {
	return fmt.Errorf("must be %s, not %s", wanted, describeKind(n.kind))
}

func describeKind(kind jsontext.Kind) string {
	switch kind {
	case jsontext.KindBeginObject:
		return "an object"
	case jsontext.KindBeginArray:
		return "an array"
	case jsontext.KindString:
		return "a string"
	case jsontext.KindNumber:
		return "a number"
	}
	return kind.String()
}

func (n *node) requireKind(kind jsontext.Kind) error {
	if n.kind != kind {
		return n.wrongType(describeKind(kind))
	}
	return nil
}

func (n *node) toBool() (bool, error) {
	if n.kind != jsontext.KindTrue && n.kind != jsontext.KindFalse {
		return false, n.wrongType("true or false")
	}
	return n.kind == jsontext.KindTrue, nil
}

func (n *node) toBytes() ([]byte, error) {
	if n.kind != jsontext.KindString {
		return nil, n.wrongType("a string with base64")
	}

	data, err := base64.StdEncoding.DecodeString(n.text)
	if err != nil {
		return nil, errors.New("must be base64, because the field has bytes")
	}
	return data, nil
}

func (n *node) toDecimal() (number, error) {
	decimal, ok := parseNumber(n.text)
	if !ok {
		return number{}, errors.New(`must be a decimal number, such as "12.50"`)
	}
	return decimal, nil
}

// wholeNumberText returns the digits of a whole number, also for 1e3 or 5.0.
func (n *node) wholeNumberText() (string, error) {
	if err := n.requireKind(jsontext.KindNumber); err != nil {
		return "", err
	}

	parsed, ok := parseNumber(n.text)
	if !ok {
		return "", errors.New("has too many digits")
	}

	whole, err := parsed.unscaled(0)
	if err != nil {
		return "", err
	}
	return whole.String(), nil
}

func (n *node) toInt(bits int) (int64, error) {
	text, err := n.wholeNumberText()
	if err != nil {
		return 0, err
	}

	value, err := strconv.ParseInt(text, 10, bits)
	if err != nil {
		return 0, fmt.Errorf("does not fit into a signed integer of %d bits", bits)
	}
	return value, nil
}

func (n *node) toUint(bits int) (uint64, error) {
	text, err := n.wholeNumberText()
	if err != nil {
		return 0, err
	}

	value, err := strconv.ParseUint(text, 10, bits)
	if err != nil {
		return 0, fmt.Errorf("does not fit into an unsigned integer of %d bits", bits)
	}
	return value, nil
}

// toFloat refuses a number that would be shown differently once it is stored.
func (n *node) toFloat(bits int) (float64, error) {
	switch {
	case n.text == "NaN":
		return math.NaN(), nil
	case n.text == "Infinity":
		return math.Inf(1), nil
	case n.text == "-Infinity":
		return math.Inf(-1), nil
	case n.kind != jsontext.KindNumber:
		return 0, n.wrongType("a number")
	}

	f, err := strconv.ParseFloat(n.text, bits)
	if err != nil {
		return 0, fmt.Errorf("does not fit into a floating-point number of %d bits", bits)
	}
	if stored := string(appendFloat(nil, f, bits)); canonicalNumber(stored) != canonicalNumber(n.text) {
		return 0, fmt.Errorf("would be rounded to %s, because it is a floating-point number of %d bits", stored, bits)
	}
	return f, nil
}

// belowNanosecond matches the digits that time.Parse would drop.
var belowNanosecond = regexp.MustCompile(`[.,][0-9]{9}0*[1-9]`)

// toTime refuses a time that is no multiple of unit.
func (n *node) toTime(layout string, unit time.Duration) (time.Time, error) {
	t, err := time.Parse(layout, n.text)
	if err != nil {
		example := time.Date(2026, time.January, 15, 9, 30, 0, 0, time.UTC)
		return time.Time{}, fmt.Errorf("must be written like %q", example.Format(layout))
	}
	if !t.Truncate(unit).Equal(t) || belowNanosecond.MatchString(n.text) {
		return time.Time{}, fmt.Errorf("would be rounded, because it has a precision of %v", unit)
	}
	return t, nil
}
