package line

import (
	"math"
	"math/rand/v2"
	"strconv"
	"testing"
)

func TestNumbersAreThoseOfStrconv(t *testing.T) {
	check := func(v uint64) {
		if got, want := string(appendUint([]byte("x"), v)), "x"+strconv.FormatUint(v, 10); got != want {
			t.Fatalf("%s, want %s", got, want)
		}
		signed := int64(v)
		want := strconv.FormatInt(signed, 10)
		if got := string(appendInt(nil, signed)); got != want {
			t.Fatalf("%s, want %s", got, want)
		}
		if signed > 1<<53 || signed < -(1<<53) {
			want = strconv.Quote(want)
		}
		if got := string(appendOffset(nil, signed)); got != want {
			t.Fatalf("offset %s, want %s", got, want)
		}
	}
	for half := range uint64(10_000) { // eightDigits treats its two halves apart
		check(half)
		check(half * 10_000)
		check(half*10_000 + 9999)
	}
	for _, edge := range []uint64{1e8, 1e15, 1e16, 1e19, 1 << 53, math.MaxInt64, math.MaxUint64} {
		for _, v := range []uint64{edge - 1, edge, edge + 1} {
			check(v)
			check(-v)
		}
	}
	random := rand.New(rand.NewPCG(1, 2))
	for range 10_000 {
		check(random.Uint64() >> random.IntN(64))
	}
}
