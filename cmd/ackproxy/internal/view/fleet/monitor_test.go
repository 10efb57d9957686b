package fleet

import (
	"bytes"
	"net/http"
	"net/http/httptest"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ackproxy/ackproxy/internal/auditformat/audittopic"
	"github.com/ackproxy/ackproxy/internal/inspect/roster"
	"github.com/ackproxy/ackproxy/internal/inspect/source/kafkalog"
	"github.com/ackproxy/ackproxy/internal/inspect/story"
	"github.com/ackproxy/ackproxy/internal/testkit/logtest"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

func TestMonitor(t *testing.T) {
	m, now := newMonitor(), time.Now().Add(-time.Hour) // the brokers' clock is wrong
	a, b := logtest.Proxy{Name: "a", Group: "g", Topic: "orders"}, logtest.Proxy{Name: "b", Group: "g", Topic: "orders"}
	read := func(lines []byte) {
		for line := range bytes.Lines(lines) {
			e, _ := story.Parse(line)
			m.handleEvent(e)
		}
	}

	want := func(when string, silent int, orphaned int64) {
		if s := m.summarizeFleet(); len(s.silent) != silent || s.orphaned != orphaned {
			t.Errorf("%s: got summary %+v, want %d silent and %d orphaned", when, s, silent, orphaned)
		}
	}

	m.setTopicStatus(kafkalog.Status{Connected: true})
	m.heartbeat(audittopic.Entry{Stream: "c/1", Stopped: true}, now)
	m.heartbeat(audittopic.Entry{Stream: a.Stream()}, now)
	read(a.Acquire(a.Acquire(a.Settle(nil, 1, 1, 5, "accept"), 2, 2, 4), 3, 5, 5))
	read(b.Settle(nil, 3, 5, 4, "release")) // these lines come late
	want("all alive", 0, 0)
	m.heartbeat(audittopic.Entry{Stream: b.Stream()}, now.Add(time.Minute))
	want("a is silent", 1, 3)
	read(b.Settle(nil, 3, 3, 6, "accept"))
	want("one record came again", 1, 2)
	m.setTopicStatus(kafkalog.Status{})
	want("the page itself is cut off", 0, 0)
	m.setTopicStatus(kafkalog.Status{Connected: true})
	m.heartbeat(audittopic.Entry{Stream: "a/2", Replaces: a.Stream()}, now.Add(time.Minute))
	want("a has restarted", 0, 2)
}

// A heartbeat names only the groups that have had deliveries.
func TestSilentProxyAtWhichASelectedGroupOnlyWaits(t *testing.T) {
	for name, c := range map[string]struct {
		write func(m logtest.Consumer)
		want  int
	}{
		"it was never there": {func(logtest.Consumer) {}, 0},
		"it is idle":         {func(m logtest.Consumer) { m.Requests(0, 20, 40, logtest.EmptyFetches) }, 1},
		"it is taken out":    {func(m logtest.Consumer) { m.Limited(0, 20, event.ReasonRule, logtest.PodByRule) }, 1},
		"a stranger names it": {func(m logtest.Consumer) {
			m.Requests(0, 20, 40, `"api":"ShareFetch","error_code":30,"error_name":"GROUP_AUTHORIZATION_FAILED"`)
		}, 0},
	} {
		m := newMonitor()
		m.selected = groupFilter{matches: func(group string) bool { return group == "billing" }}
		m.setTopicStatus(kafkalog.Status{Connected: true})
		m.heartbeat(audittopic.Entry{Stream: "pod-a/1", Groups: []string{"mail"}}, time.Now())
		l := new(logtest.Log)
		c.write(l.Member("pod-a"))

		for line := range bytes.Lines([]byte(l.String())) {
			e, err := story.Parse(line)
			if err != nil {
				t.Fatal(err)
			}
			m.handleEvent(e)
		}

		m.heartbeat(audittopic.Entry{Stream: "pod-b/1", Groups: []string{"billing"}}, time.Now().Add(time.Minute))
		if got := len(m.summarizeFleet().gaps); got != c.want {
			t.Errorf("%s: %d silent proxies, want %d", name, got, c.want)
		}
		if rows := m.cachedRoster().Proxies; len(rows) != 1+c.want {
			t.Errorf("%s: the table of proxies has %d rows, want pod-b and the %d that the metrics count as silent",
				name, len(rows), c.want)
		}
	}
}

func TestSilentReplicaConcernsTheSelectedGroup(t *testing.T) {
	m := newMonitor()
	m.selected = groupFilter{matches: func(group string) bool { return group == "billing" }}
	m.setTopicStatus(kafkalog.Status{Connected: true})
	m.heartbeat(audittopic.Entry{Stream: "pod-a/1", Groups: []string{"mail"}}, time.Now())
	m.heartbeat(audittopic.Entry{Stream: "pod-b/1", Groups: []string{"billing", "mail"}}, time.Now().Add(time.Minute))
	if s := m.summarizeFleet(); len(s.gaps) != 1 || !slices.Contains(s.gaps[0].Groups, "billing") || s.alive != 1 {
		t.Errorf("%d alive, with the gaps %+v; want 1, and a gap of pod-a for billing", s.alive, s.gaps)
	}
}

// While the follower waits for a silent broker, and while the proxies return, a missing heartbeat says nothing about a proxy.
func TestStalledFollowerBlamesNoProxy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMonitor()
		m.setTopicStatus(kafkalog.Status{Connected: true})
		m.heartbeat(audittopic.Entry{Stream: "a/1"}, time.Now())
		time.Sleep(20 * time.Second)

		if s := m.summarizeFleet(); s.Connected || len(s.silent) > 0 {
			t.Errorf("stalled follower: got %+v, want disconnected and no silent proxy", s)
		}

		for since := time.Duration(0); since < maxRecoveryTime+audittopic.SilentAfter; since += time.Second {
			m.setTopicStatus(kafkalog.Status{Connected: true})
			if s := m.summarizeFleet(); !s.Connected || (len(s.silent) > 0) != (since > maxRecoveryTime) {
				t.Errorf("%v later: %+v", since, s)
			}
			time.Sleep(time.Second)
		}
	})
}

func TestOnlyLocalUsersReadTheLog(t *testing.T) {
	h := NewPage(nil, nil).Handler(false)
	for path, want := range map[string]int{
		"/":        403,
		"/live":    403,
		"/events":  403,
		"/explain": 403,
		"/search":  403,
		"/metrics": 200,
		"/livez":   200,
	} {
		w := httptest.NewRecorder()
		if h.ServeHTTP(w, httptest.NewRequest(http.MethodGet, path, nil)); w.Code != want {
			t.Errorf("%s: %d, want %d", path, w.Code, want)
		}
	}
}

func TestProxyIsGone(t *testing.T) {
	m := newMonitor()
	now := time.Now()
	long := now.Add(-time.Hour)
	m.setTopicStatus(kafkalog.Status{Connected: true})

	if m.isProxyGone("unknown/1", long) {
		t.Error("without any heartbeat, silence means nothing")
	}

	m.heartbeat(audittopic.Entry{Stream: "silent/1"}, long)
	m.heartbeat(audittopic.Entry{Stream: "stopped/1", Stopped: true}, now)
	m.heartbeat(audittopic.Entry{Stream: "idle/2", Replaces: "idle/1"}, now)

	for stream, want := range map[string]bool{
		"silent/1":  true,
		"stopped/1": true,
		"idle/1":    true,
		"unknown/1": true,
		"idle/2":    false,
	} {
		if m.isProxyGone(stream, long) != want {
			t.Errorf("%s: gone is not %v", stream, want)
		}
	}

	if m.isProxyGone("new/1", now) {
		t.Error("a proxy is gone before its first heartbeat")
	}
}

func (m *monitor) heartbeat(e audittopic.Entry, stored time.Time) {
	e.Kind = audittopic.KindHeartbeat
	m.handleIndexEntry(e, stored)
}

// The proxy before has left no heartbeat that is read, so only its successor tells of it.
func TestOrphanOfARunWithoutHeartbeatsOutlastsASweep(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMonitor()
		a := logtest.Proxy{Name: "a", Group: "g", Topic: "orders"}
		e, _ := story.Parse(a.Acquire(nil, 3, 3, 5))
		m.handleEvent(e)
		m.heartbeat(audittopic.Entry{Stream: "a/2", Replaces: a.Stream()}, time.Now())

		for _, c := range []struct {
			after time.Duration
			want  int64
		}{{0, 1}, {2 * time.Minute, 1}, {time.Hour, 0}} {
			time.Sleep(c.after)
			m.setTopicStatus(kafkalog.Status{Connected: true})
			if got := m.summarizeFleet().orphaned; got != c.want {
				t.Errorf("after %v more: %d orphaned records, want %d", c.after, got, c.want)
			}
		}
	})
}

func TestPageOfAGroupFollowsItsProxy(t *testing.T) {
	m := newMonitor()
	m.selected = groupFilter{matches: func(group string) bool { return group == "billing" }}
	m.setTopicStatus(kafkalog.Status{Connected: true})
	now := time.Now()
	second := logtest.Proxy{Name: "a", Group: "billing", Topic: "orders"}
	m.heartbeat(audittopic.Entry{Stream: "a/0", Groups: []string{"billing"}}, now.Add(-time.Minute))
	m.heartbeat(audittopic.Entry{Stream: second.Stream(), Replaces: "a/0", Groups: []string{"mail"}}, now)

	if rows := m.cachedRoster().Proxies; len(rows) != 1 || rows[0].State != roster.Running {
		t.Errorf("after a restart, the rows are %+v, want one that runs", rows)
	}

	e, _ := story.Parse(second.Acquire(nil, 1, 1, 1))
	m.handleEvent(e)
	m.heartbeat(audittopic.Entry{Stream: "b/1", Groups: []string{"billing"}}, now.Add(time.Minute))

	if silent := m.summarizeFleet().silent; len(silent) != 1 {
		t.Errorf("%d proxies are silent, want the one that had its first delivery after its last heartbeat",
			len(silent))
	}
}
