package softlimit

import (
	"runtime"
	"runtime/debug"
	"testing"

	"github.com/ackproxy/ackproxy/internal/testkit"
)

func TestSoftMemoryLimitRisesWithTheLiveHeap(t *testing.T) {
	const usersLimit, heapSize = 1 << 40, 64 << 20
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(usersLimit))

	restore := Set(1<<20, 33)
	live := make([]byte, heapSize)
	runtime.GC()
	testkit.Eventually(t, "a limit between the live heap and the user's limit", func() bool {
		limit := debug.SetMemoryLimit(-1)
		return heapSize*4/3 < limit && limit < usersLimit
	})
	runtime.KeepAlive(live)

	restore()
	if got := debug.SetMemoryLimit(-1); got != usersLimit {
		t.Errorf("the limit is %d afterwards, want the user's limit %d", got, usersLimit)
	}
}

func TestLowerMemoryLimitOfTheUserStays(t *testing.T) {
	const usersLimit = 1 << 30
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(usersLimit))
	defer Set(2*usersLimit, 33)()
	if got := debug.SetMemoryLimit(-1); got != usersLimit {
		t.Errorf("the limit is %d, want the user's limit %d", got, usersLimit)
	}
}
