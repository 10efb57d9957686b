package topology

import (
	"slices"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

func TestEarlierDialDoesNotUndoAReturn(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var d dialResults
		duringOutage := time.Now()
		time.Sleep(time.Second)
		d.recordDial(time.Now(), nil)
		time.Sleep(time.Second)
		d.recordDial(duringOutage, syscall.ETIMEDOUT)

		if failed := d.lastFailure(); !failed.IsZero() {
			t.Errorf("the route has failed at %v, want no failure from a dial that began before the broker returned",
				failed)
		}

		d.recordDial(time.Now(), syscall.ECONNREFUSED)
		if d.lastFailure().IsZero() {
			t.Error("the route has not failed, want a later dial to count")
		}
	})
}

func TestEachOutageIsReportedOnce(t *testing.T) {
	t.Parallel()
	s := withOneBroker(t)
	var unreachable []bool
	s.cfg.OnReachabilityChange = func(r Reachability) { unreachable = append(unreachable, r.Unreachable) }

	ongoing := map[string]Reachability{}
	for _, err := range []error{syscall.ECONNREFUSED, nil, syscall.ECONNREFUSED} {
		s.Route(1).dials.recordDial(time.Now(), err)
		s.reportOutages(ongoing)
		s.reportOutages(ongoing)
	}
	if want := []bool{true, false, true}; !slices.Equal(unreachable, want) {
		t.Errorf("the reports have Unreachable %v, want %v", unreachable, want)
	}
}

func TestOutageSinceTheStartIsReported(t *testing.T) {
	t.Parallel()
	s := withOneBroker(t)
	var reports []Reachability
	s.cfg.OnReachabilityChange = func(r Reachability) { reports = append(reports, r) }
	ongoing := map[string]Reachability{}

	s.reportOutages(ongoing)
	if len(reports) > 0 {
		t.Errorf("just after the start: got the reports %+v, want none", reports)
	}

	s.startedAt = s.startedAt.Add(-2 * readinessWindow)
	s.reportOutages(ongoing)
	s.MarkReached()
	s.reportOutages(ongoing)
	if len(reports) != 2 || !reports[0].Unreachable || reports[1].Unreachable || !reports[1].Since.Equal(s.startedAt) {
		t.Errorf("got the reports %+v, want the start and the end of an outage since %v", reports, s.startedAt)
	}
}
