// Package softlimit makes the garbage collector work harder before a command grows beyond some size. Without that, the
// heap may be twice as large as what the command keeps.
package softlimit

import (
	"runtime/debug"
	"runtime/metrics"
	"sync"
	"time"
)

// Set sets a memory limit until restore is called, unless the process has a lower one. The limit rises
// with the live heap, because the garbage collector would otherwise run all the time, and free nothing.
// sparePercent is how far it then stays above the live heap.
func Set(minLimit, sparePercent int64) (restore func()) {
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
		limit := before
		for {
			metrics.Read(liveHeap)
			needed := int64(liveHeap[0].Value.Uint64())*(100+sparePercent)/100 + otherThanHeap
			if wanted := min(max(needed, minLimit), before); wanted != limit { // each call stops the world
				limit = wanted
				debug.SetMemoryLimit(limit)
			}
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
