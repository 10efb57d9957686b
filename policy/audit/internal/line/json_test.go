package line

import (
	"math"
	"strings"
	"testing"
	"time"
)

var noon = time.Date(2026, 1, 15, 9, 21, 7, 114_392_000, time.UTC)

func TestAppendText(t *testing.T) {
	for in, want := range map[string]string{
		"":                           `""`,
		"orders-1":                   `"orders-1"`,
		"<a&b>'/":                    `"<a&b>'/"`, // no HTML escaping
		"say \"hi\"\\":               `"say \"hi\"\\"`,
		"a\nb\rc\td\x00e\x1bf":       `"a\nb\rc\td\u0000e\u001bf"`,
		"grüße \U0001F600":           "\"grüße \U0001F600\"",
		"a\xffb\xc3":                 "\"a\uFFFDb\uFFFD\"",
		"\xed\xa0\x80":               "\"\uFFFD\uFFFD\uFFFD\"", // a surrogate
		"x\u2028y\u2029z\u0085":      `"x\u2028y\u2029z\u0085"`,
		strings.Repeat("a", maxText): `"` + strings.Repeat("a", maxText) + `"`,
		strings.Repeat("a", 500):     `"` + strings.Repeat("a", maxText) + `…(+116 bytes)"`,
		strings.Repeat("é", 200):     `"` + strings.Repeat("é", 192) + `…(+16 bytes)"`,
		strings.Repeat("\x01", 100):  `"` + strings.Repeat(`\u0001`, 64) + `…(+36 bytes)"`,
	} {
		if got := string(appendJSONString(nil, in)); got != want {
			t.Errorf("JSON for %q: got %s, want %s", in, got, want)
		}
		if got := string(appendJSONString(nil, []byte(in))); got != want {
			t.Errorf("%q as bytes: %s, want %s", in, got, want)
		}
	}
}

func TestAppendMillis(t *testing.T) {
	for d, want := range map[time.Duration]string{
		0: "0.000", 6624 * time.Microsecond: "6.624", 999: "0.000", -time.Second: "0.000",
		time.Minute + 50*time.Microsecond: "60000.050",
	} {
		var b jsonBuffer
		b.writeMillis("", d)
		if got := string(b.b); got != want {
			t.Errorf("milliseconds for %v: got %s, want %s", d, got, want)
		}
	}
}

func TestTimes(t *testing.T) {
	var c secondCache
	format := func(at time.Time) string {
		var b jsonBuffer
		b.writeTime("", at, &c)
		return string(b.b)
	}

	zone := time.FixedZone("east", 3*3600)
	for _, at := range []time.Time{noon, noon.Add(time.Microsecond), noon.Add(-time.Hour),
		noon.Add(time.Second).In(zone), time.Unix(0, 0), time.Unix(-5, 999)} {
		want := at.UTC().Format(`"2006-01-02T15:04:05.000000Z"`)
		if got := format(at); got != want {
			t.Errorf("formatted time: got %s, want %s", got, want)
		}
	}

	if got := format(time.Time{}); got != "null" {
		t.Errorf("zero time: got %s, want null", got)
	}
}

// TestIDs: ids are unique and in order, even if the clock goes back or the lower word overflows.
func TestIDs(t *testing.T) {
	g := newULIDGenerator([10]byte{0, 7, 255, 255, 255, 255, 255, 255, 255, 250})
	last := ""
	for i := range 1000 {
		g.advanceTo(noon.Add(time.Duration(i%7-i%3) * time.Millisecond))
		id := string(g.appendCurrent(nil))
		if len(id) != 26 || id <= last || id[0] > '7' {
			t.Fatalf("got id %q after %q, want a valid, greater ULID", id, last)
		}
		last = id
	}

	if want := newULIDGenerator([10]byte{}); string(want.appendCurrent(nil)) != strings.Repeat("0", 26) {
		t.Error("the id for a zero seed is not all zeros")
	}

	g = ulidGenerator{ms: 1<<48 - 1, hi: 1<<16 - 1, lo: math.MaxUint64}
	if got := string(g.appendCurrent(nil)); got != "7"+strings.Repeat("Z", 25) {
		t.Errorf("highest id: got %s, want 7 and 25 times Z", got)
	}
}
