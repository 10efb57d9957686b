package roster

import (
	"errors"
	"fmt"
	"testing"
	"time"
)

func TestInventedRunsAreReportedAndForgotten(t *testing.T) {
	t.Parallel()
	var runs Runs
	now := time.Now()
	for i := range maxRuns + 1 {
		runs.GetOrAdd(fmt.Sprint("invented/", i)).recordEventTime(now.AddDate(100, 0, 0))
	}

	runs.EvictStale(now)
	if err := runs.Err(); !errors.Is(err, ErrTooManyRuns) {
		t.Errorf("with too many runs: %v, want ErrTooMany", err)
	}

	runs.EvictStale(now.Add(2 * DefaultRetention))
	if genuine := runs.GetOrAdd("pod-a/1"); !runs.Has(genuine) || runs.Err() != nil {
		t.Errorf("later, a new run is kept: %v, with the error %v; want it kept, and no error",
			runs.Has(genuine), runs.Err())
	}
}
