package topology

import (
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

func TestEarlierDialDoesNotUndoAReturn(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var d dials
		duringOutage := time.Now()
		time.Sleep(time.Second)
		d.note(time.Now(), nil)
		time.Sleep(time.Second)
		d.note(duringOutage, syscall.ETIMEDOUT)
		if failed := d.lastFailure(); !failed.IsZero() {
			t.Errorf("the route has failed at %v, want no failure from a dial that began before the broker returned", failed)
		}
		d.note(time.Now(), syscall.ECONNREFUSED)
		if d.lastFailure().IsZero() {
			t.Error("the route has not failed, want a later dial to count")
		}
	})
}
