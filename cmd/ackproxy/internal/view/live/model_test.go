package live

import (
	"context"
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ackproxy/ackproxy/internal/inspect/source"
	"github.com/ackproxy/ackproxy/internal/inspect/story"
	"github.com/ackproxy/ackproxy/internal/testkit/logtest"
)

func viewOf(t *testing.T, lines ...string) (*model, windowView) {
	t.Helper()
	m := newModel()
	feedLines(t, m, lines...)
	return m, m.windowView(m.windows.Values()[0], logtest.Start)
}

func TestInFlight(t *testing.T) {
	p := logtest.Sidecar("a")
	p.Deliver(1, 0, 1, 1)
	p.Deliver(1, 2, 90, 1).Ack(2, "accept", logtest.Accepted)
	p.Deliver(1, 91, 91, 1).Ack(2, "release", logtest.Accepted)
	p.Line("share.acquire", 2, `"lease":{"ranges":[{"first":92,"last":95,"count":1}],"markers":[92,94]}`)
	if _, v := viewOf(t, p.Written()...); v.InFlight != 5 {
		t.Errorf("%d in flight, want four held records and a released one", v.InFlight)
	}
}

// An expired lock counts once, whatever the proxy noticed first.
func TestExpiredLocks(t *testing.T) {
	for name, c := range map[string]struct {
		end  func(*logtest.Delivery)
		want int64
	}{
		"timeout": {func(d *logtest.Delivery) {
			d.Ack(13, "accept", logtest.Refused)
			d.Lapse(14, "lock_timeout")
		}, 3},
		"redelivered":        {func(d *logtest.Delivery) { d.Lapse(11.99, "redelivered") }, 3},
		"closed afterwards":  {func(d *logtest.Delivery) { d.Lapse(13, "connection_closed") }, 3},
		"late without error": {func(d *logtest.Delivery) { d.Ack(13, "accept", logtest.Accepted) }, 3},
		"closed before":      {func(d *logtest.Delivery) { d.Lapse(5, "connection_closed") }, 0},
		"new leader":         {func(d *logtest.Delivery) { d.Lapse(14, "leader_changed") }, 0},
	} {
		p := logtest.Sidecar("a")
		c.end(p.Deliver(0, 0, 2, 1))
		if _, v := viewOf(t, append(p.Written(), p.Written()...)...); v.Lapsed != c.want {
			t.Errorf("%s: %d expired, want %d", name, v.Lapsed, c.want)
		}
	}
}

// A late line does not bring back a record that has left the window, but a reset of the group does.
func TestForgottenRecords(t *testing.T) {
	p := logtest.Sidecar("a")
	first := p.Deliver(0, 0, 0, 1)
	p.Deliver(12, 0, 0, 2).Ack(12.1, "accept", logtest.Accepted)
	p.Deliver(12, 1, 1000, 1).Ack(13, "accept", logtest.Accepted)
	first.Lapse(14, "lock_timeout")

	if _, v := viewOf(t, p.Written()...); v.InFlight != 0 || v.Lapsed != 1 {
		t.Errorf("got %d records in flight and %d expired, want 0 and 1", v.InFlight, v.Lapsed)
	}

	p.Deliver(20, 0, 9, 1)
	if m, v := viewOf(t, p.Written()...); v.InFlight != 10 || v.End != 9 || m.size != 1 {
		t.Errorf("after a reset: got %d in flight up to offset %d and size %d, want 10, 9 and 1",
			v.InFlight, v.End, m.size)
	}
}

// A member can repeat a request at will. That costs no memory, and does not push out what counts.
func TestRepeatedRequests(t *testing.T) {
	p := logtest.Sidecar("a")
	d := p.Deliver(0, 0, 0, 1)
	d.Ack(1, "reject", logtest.Accepted)

	for range 500 {
		p.Line("share.ack", 2, `"ack":{"asked":[{"first":0,"last":0,"type":"accept"}],"forwarded":"same"},`+
			logtest.Accepted+`,"anomalies":["ack_not_held"]`)
	}

	if m, v := viewOf(t, p.Written()...); m.size > 128 ||
		v.Runs.ranges[0].Result(v.Runs.scope).State != story.Rejected {
		t.Errorf("got size %d and result %+v, want at most 128 and rejected",
			m.size, v.Runs.ranges[0].Result(v.Runs.scope))
	}
}

func TestNotes(t *testing.T) {
	p := logtest.Sidecar("a")
	p.Control(0, `"kind":"chaos_armed","scenario":"lock-expiry","for_ms":60000`)
	p.Deliver(1, 0, 1, 1).Ack(2, "reject", logtest.Accepted, logtest.Letters(0, 1, "too large"),
		`"policy":[{"name":"p","action":"failed"}],"anomalies":["late_ack"]`)

	m, _ := viewOf(t, p.Written()...)
	var got []string
	for _, n := range slices.Concat(m.chaosNotes(logtest.Start), m.notes.pruneAndList(logtest.Start),
		m.chaosNotes(logtest.Start.Add(time.Hour))) {
		got = append(got, n.Kind+" "+n.Group+n.Scenario)
	}

	if want := []string{"chaos_armed lock-expiry", "anomaly g", "payload_missing g",
		"policy_failed g"}; !slices.Equal(got, want) {
		t.Errorf("notes: got %q, want %q", got, want)
	}
}

// endless is a log that a reader never catches up with.
type endless struct{ batches atomic.Int64 }

func (e *endless) Next() (source.Batch, error) {
	time.Sleep(10 * time.Millisecond)
	e.batches.Add(1)
	return source.Batch{}, nil
}

func (*endless) Close() error { return nil }

// At any rate, the page draws within two seconds and says that it is behind. Reading ends with the last viewer.
func TestNeverCatchesUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log, w := new(endless), httptest.NewRecorder()
		l := New(Config{Open: func(context.Context) source.Source { return log }, About: func() About {
			return About{}
		}})
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
		defer cancel()

		l.ServeHTTP(w, httptest.NewRequestWithContext(ctx, "GET", "/live", nil))
		if first, _, _ := strings.Cut(w.Body.String(), "\n"); !strings.Contains(first, `"behind":1`) ||
			!strings.Contains(first, `"windows"`) {
			t.Errorf("first event: got %q, want windows and how far the page is behind", first)
		}

		before := log.batches.Load()
		if time.Sleep(2 * feedLinger); log.batches.Load() > before+1 {
			t.Errorf("batches read without a viewer: got %d, want at most 1", log.batches.Load()-before)
		}
	})
}
