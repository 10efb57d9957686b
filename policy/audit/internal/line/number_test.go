package line

import (
	"math"
	"testing"
	"time"
)

func TestNumbers(t *testing.T) {
	for offset, want := range map[int64]string{
		0: `0`, -1: `-1`, 1 << 53: `9007199254740992`, -1 << 53: `-9007199254740992`,
		1<<53 + 1: `"9007199254740993"`, -1<<53 - 1: `"-9007199254740993"`, math.MaxInt64: `"9223372036854775807"`,
	} {
		if got := string(appendOffset(nil, offset)); got != want {
			t.Errorf("offset %s, want %s", got, want)
		}
	}

	for d, want := range map[time.Duration]string{
		-time.Second:         "0.000",
		7 * time.Microsecond: "0.007",
		1999999:              "1.999",
		time.Minute:          "60000.000",
	} {
		if got := string(appendMillis(nil, d)); got != want {
			t.Errorf("%v is %s ms, want %s", d, got, want)
		}
	}
}
