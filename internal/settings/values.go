package settings

import (
	"cmp"
	"encoding"
	"errors"
	"fmt"
	"math"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
)

// setFromText sets a single value from text.
func setFromText(v reflect.Value, tag reflect.StructTag, in string) error {
	if u, ok := v.Addr().Interface().(encoding.TextUnmarshaler); ok {
		return u.UnmarshalText([]byte(in))
	}
	if tag.Get("brokers") != "" {
		if err := (*HostPort)(&in).UnmarshalText([]byte(in)); err != nil {
			return err
		}
	}

	if v.Kind() == reflect.String && tag.Get("one") == "" {
		v.SetString(in)
		return nil
	}

	in = strings.TrimSpace(in)
	if one := tag.Get("one"); one != "" {
		return setEnumValue(v, in, strings.Split(one, ","))
	}

	if v.Kind() == reflect.Bool {
		in = strings.ToLower(in)
		if in != "true" && in != "false" {
			return InvalidValuef("write true or false", "%q is neither true nor false", in)
		}
		v.SetBool(in == "true")
		return nil
	}

	n, err := ParseInt(v.Type(), in)
	if err == nil {
		err = checkIntBounds(v, tag, n, in)
	}
	if err == nil {
		v.SetInt(n)
	}
	return err
}

func setEnumValue(v reflect.Value, in string, values []string) error {
	i := slices.Index(values, in)
	if i < 0 {
		hint := "write " + values[0]
		if last := len(values) - 1; last > 0 {
			hint = "write " + strings.Join(values[:last], ", ") + " or " + values[last]
		}
		return InvalidValuef(hint, "%q is not a value of this setting", in)
	}

	switch v.Kind() {
	case reflect.String:
		v.SetString(in)
	case reflect.Bool:
		v.SetBool(i == 1)
	default:
		v.SetUint(uint64(i))
	}
	return nil
}

// ParseInt parses a duration, a size or a whole number, depending on the type.
func ParseInt(t reflect.Type, in string) (int64, error) {
	switch {
	case t == reflect.TypeFor[time.Duration]():
		d, err := ParseDuration(in)
		return int64(d), err
	case t.Kind() == reflect.Int64:
		return ParseSize(in)
	}

	n, err := strconv.ParseInt(in, 10, 64)
	switch {
	case errors.Is(err, strconv.ErrRange):
		err = InvalidValuef("write a smaller one", "the number %s is out of range", in)
	case err != nil:
		err = InvalidValuef("write a whole number", "%q is not a number", in)
	}
	return n, err
}

// Check checks the bounds of a setting that was set in another way.
func Check(in any, path string) error {
	at := field{value: reflect.Indirect(reflect.ValueOf(in))}
	for name := range strings.SplitSeq(path, ".") {
		all := yamlTaggedFields(at.value)
		at = all[slices.IndexFunc(all, func(f field) bool { return f.name == name })]
	}

	text := fmt.Sprint(at.value.Interface())
	switch {
	case at.value.CanInt():
		return checkIntBounds(at.value, at.tag, at.value.Int(), text)
	case at.tag.Get("one") != "":
		return setFromText(at.value, at.tag, text)
	}
	return nil
}

// checkIntBounds reports a number that is outside the bounds of its field or type.
func checkIntBounds(v reflect.Value, tag reflect.StructTag, n int64, in string) error {
	low := int64(math.MinInt64)
	high := int64(math.MaxInt64)
	for bound, name := range map[*int64]string{&low: "min", &high: "max"} {
		if text := tag.Get(name); text != "" {
			var err error
			if *bound, err = ParseInt(v.Type(), text); err != nil {
				panic(fmt.Sprintf("settings: %s: %v", name, err))
			}
		}
	}

	hint := "write " + Bounds(tag)
	if v.OverflowInt(n) {
		hint = "write a smaller one"
	} else if n >= low && n <= high {
		return nil
	}

	what := "number"
	if v.Type() == reflect.TypeFor[time.Duration]() {
		what = "duration"
	} else if v.Kind() == reflect.Int64 {
		what = "size"
	}
	return InvalidValuef(hint, "the %s %s is out of range", what, in)
}

var daysPattern = regexp.MustCompile(`^([0-9]+(?:\.[0-9]+)?)d(.*)$`)

// ParseDuration parses durations like "25s", "1h30m" and "2d12h": Go's syntax, with optional days in front. Negative
// durations are refused.
func ParseDuration(in string) (time.Duration, error) {
	const hint = "write 30s, 5m, 1h30m or 2d"
	rest := in
	total := 0.0
	if m := daysPattern.FindStringSubmatch(in); m != nil {
		n, err := strconv.ParseFloat(m[1], 64)
		if err != nil {
			return 0, InvalidValuef(hint, "%q is not a duration", in)
		}
		total, rest = n*float64(24*time.Hour), cmp.Or(m[2], "0s")
	}

	d, err := time.ParseDuration(rest)
	switch {
	case err != nil && isNumber(rest):
		return 0, InvalidValuef(fmt.Sprintf("write %ss, or another of ms, s, m, h, d", rest),
			"the duration %s has no unit", rest)
	case err != nil:
		return 0, InvalidValuef(hint, "%q is not a duration", in)
	case d < 0:
		return 0, InvalidValuef("write a positive one", "the duration %s is negative", in)
	case total+float64(d) >= math.MaxInt64:
		return 0, InvalidValuef("at most about 106751d", "the duration %s is too long", in)
	}

	return time.Duration(total) + d, nil
}

func isNumber(s string) bool {
	_, err := strconv.ParseFloat(s, 64)
	return err == nil
}

var (
	sizePattern = regexp.MustCompile(`^([0-9]+)\s*([A-Za-z]*)$`)
	units       = map[string]int64{"": 1, "B": 1, "KiB": 1 << 10, "MiB": 1 << 20, "GiB": 1 << 30}
)

// ParseSize parses a number of bytes: "65536", "64KiB", "100MiB", "1GiB".
func ParseSize(in string) (int64, error) {
	m := sizePattern.FindStringSubmatch(in)
	if m == nil {
		return 0, InvalidValuef("write bytes, or a whole number of KiB, MiB or GiB", "%q is not a size", in)
	}

	unit, ok := units[m[2]]
	if !ok {
		hint := "write bytes, KiB, MiB or GiB"
		if meant := strings.ToUpper(m[2][:1]) + "iB"; units[meant] > 0 {
			hint = fmt.Sprintf("write %s%s; 1%s is %d bytes", m[1], meant, meant, units[meant])
		}
		return 0, InvalidValuef(hint, "the size %s has the unit %s", in, m[2])
	}

	n, err := strconv.ParseInt(m[1], 10, 64)
	if err != nil || n > math.MaxInt64/unit {
		hint := fmt.Sprintf("at most %d GiB", math.MaxInt64/units["GiB"])
		return 0, InvalidValuef(hint, "the size %s is too large", in)
	}
	return n * unit, nil
}

// FormatDuration returns the shortest form of a duration: 25s, 1m30s, 1h.
func FormatDuration(d time.Duration) string {
	s := d.String()
	if strings.HasSuffix(s, "m0s") {
		s = strings.TrimSuffix(s, "0s")
	}
	if strings.HasSuffix(s, "h0m") {
		s = strings.TrimSuffix(s, "0m")
	}
	return s
}

// FormatSize returns a number of bytes in the largest unit without a fraction.
func FormatSize(n int64) string {
	for _, unit := range []string{"GiB", "MiB", "KiB"} {
		if n != 0 && n%units[unit] == 0 {
			return strconv.FormatInt(n/units[unit], 10) + unit
		}
	}
	return strconv.FormatInt(n, 10)
}

// Port is a TCP port.
type Port int

// UnmarshalText checks the range.
func (p *Port) UnmarshalText(b []byte) error {
	n, err := ParseInt(reflect.TypeFor[int](), strings.TrimSpace(string(b)))
	if err != nil {
		return err
	}
	if n < 1 || n > 65535 {
		return InvalidValuef("write 1 to 65535", "the port %s is out of range", b)
	}
	*p = Port(n)
	return nil
}
