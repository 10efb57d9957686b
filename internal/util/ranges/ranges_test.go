package ranges

import (
	"math/rand/v2"
	"testing"
)

func TestMap(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 1))
	var m Map[int]
	plain := make([]int, 3000)
	for i := range 6000 {
		first, length := rng.IntN(len(plain)), rng.IntN(3)
		if i > 5000 {
			length = rng.IntN(100)
		}

		last, value := min(first+length, len(plain)-1), rng.IntN(3)
		m.Set(int64(first), int64(last), value)
		for n := first; n <= last; n++ {
			plain[n] = value
		}

		if i%200 != 0 {
			continue
		}

		runs := 0
		for n, want := range plain {
			if got := m.At(int64(n), int64(n)).Value; got != want {
				t.Fatalf("step %d: %d has %d, and not %d", i, n, got, want)
			}
			if want != 0 && (n == 0 || plain[n-1] != want) {
				runs++
			}
		}

		if m.Len() != runs {
			t.Fatalf("step %d: %d runs, and not %d", i, m.Len(), runs)
		}
	}
}
