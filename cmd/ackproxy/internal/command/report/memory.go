package report

import (
	"runtime/debug"
	"runtime/metrics"
	"sync"
	"time"
)

// softMemoryLimit makes the garbage collector work harder before the process grows beyond it. Without it, the heap may
// be twice as large as what package findings keeps.
const softMemoryLimit = 200 << 20

// limitMemorySoftly sets a memory limit until restore is called, unless the process has a lower one. The limit rises
// with the live heap, because the garbage collector would otherwise run all the time, and free nothing.
func limitMemorySoftly(minLimit int64) (restore func()) {
	const otherThanHeap = 20 << 20
	const interval = 20 * time.Millisecond

	before := debug.SetMemoryLimit(-1)
	if before <= minLimit {
		return func() {}
	}

	stop := make(chan struct{})
	var adjusting sync.WaitGroup
	adjusting.Go(func() {
		liveHeap := []metrics.Sample{{Name: "/gc/heap/live:bytes"}}
		for {
			metrics.Read(liveHeap)
			needed := int64(liveHeap[0].Value.Uint64())*4/3 + otherThanHeap
			debug.SetMemoryLimit(min(max(needed, minLimit), before))
			select {
			case <-stop:
				return
			case <-time.After(interval):
			}
		}
	})

	return func() {
		close(stop)
		adjusting.Wait()
		debug.SetMemoryLimit(before)
	}
}
