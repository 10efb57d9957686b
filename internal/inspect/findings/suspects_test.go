package findings

import (
	"fmt"
	"strings"
	"testing"

	"github.com/ackproxy/ackproxy/internal/inspect/ledger"
	rulesfile "github.com/ackproxy/ackproxy/internal/rules"

	. "github.com/ackproxy/ackproxy/internal/testkit/logtest"
)

// threadedPods has three pods with three threads each. As in Spring, all pods have the same client ids.
type threadedPods struct {
	failing  int // so many threads of pod-0 release all records
	place    func(pod, thread int, m *Consumer)
	lastLine func(*Log)
	options  ledger.Options
}

func (p threadedPods) log() *Log {
	l, w := &Log{Version: "0.12.0"}, newTraffic(1)
	for pod := range 3 {
		for thread := range 3 {
			m := l.Member(fmt.Sprint("pod-", pod))
			m.Client = fmt.Sprint("thread-", thread)
			m.ID = fmt.Sprint("m", pod, "-", thread)
			if p.place != nil {
				p.place(pod, thread, &m)
			}

			releases := 0.0
			if pod == 0 && thread < p.failing {
				releases = 1
			}
			w.work(m, 0, 100, 2, 10, releases)
		}
	}
	if p.lastLine != nil {
		p.lastLine(l)
	}
	return l
}

func TestFixSelectsAllFailingThreadsAndNoOthers(t *testing.T) {
	t.Parallel()
	oneClientID := func(_, _ int, m *Consumer) { m.Client = "billing" }
	gateway := func(pod, _ int, m *Consumer) {
		m.Proxy = "gateway"
		m.Host = fmt.Sprint("10.0.0.", pod)
	}
	oneHost := func(pod, _ int, m *Consumer) {
		m.Proxy = "gateway"
		m.Client = fmt.Sprint("billing-", pod/2)
	}
	twoListeners := func(_, thread int, m *Consumer) {
		if thread == 2 {
			m.Topic = "refunds"
		}
	}
	stops := func(l *Log) { l.Control("pod-0", 101, `"kind":"stop"`) }

	for name, c := range map[string]struct {
		pods threadedPods
		want string
	}{
		"a pod":                  {threadedPods{failing: 3}, `proxy: "pod-0"`},
		"a pod behind a gateway": {threadedPods{failing: 3, place: gateway}, `source: "10.0.0.0"`},
		"one thread":             {threadedPods{failing: 1}, `proxy: "pod-0", client_id: "thread-0"`},
		"two threads": {threadedPods{failing: 2},
			`proxy: "pod-0", client_id: ["thread-0", "thread-1"]`},
		"two threads behind a gateway": {threadedPods{failing: 2, place: gateway}, `member: ["m0-0", "m0-1"]`},
		"one client id, a pod":         {threadedPods{failing: 3, place: oneClientID}, `proxy: "pod-0"`},
		"one client id, one thread":    {threadedPods{failing: 1, place: oneClientID}, `member: "m0-0"`},
		"one client id, a stopped proxy": {threadedPods{failing: 1, place: oneClientID, lastLine: stops},
			`member: "m0-0"`},
		"one client id, one host": {threadedPods{failing: 3, place: oneHost},
			`member: ["m0-0", "m0-1", "m0-2"]`},
		"a healthy listener on another topic": {threadedPods{failing: 2, place: twoListeners},
			`proxy: "pod-0", client_id: ["thread-0", "thread-1"]`},
		"a healthy listener on an unread topic": {
			threadedPods{failing: 2, place: twoListeners, options: ledger.Options{Topic: "orders"}},
			`member: ["m0-0", "m0-1"]`},
	} {
		t.Run(name, func(t *testing.T) {
			found := ofKind(reportOn(c.pods.log().String(), c.pods.options, ledger.ExternalFacts{}), Outlier)
			if len(found) != 1 || !strings.Contains(found[0].Rule, "type: fetch, "+c.want+"}") {
				t.Fatalf("got the outliers %+v, want one whose rule selects %s", found, c.want)
			}
			if _, mistakes := rulesfile.Parse([]byte("rules:\n- " + found[0].Rule)); mistakes.Err() != nil {
				t.Errorf("the proxy refuses %s: %v", found[0].Rule, mistakes.Err())
			}
		})
	}
}

func TestFixSparesAPodThatHasRestartedHealthy(t *testing.T) {
	t.Parallel()
	l, w := &Log{Version: "0.12.0"}, newTraffic(1)
	m := l.Member("pod-a")
	w.work(m, 0, 90, 1, 10, 1)
	m.Close(91, Accepted)
	m.ID += "+"
	w.work(m, 92, 100, 1, 10, 0)
	w.work(l.Member("pod-b"), 0, 100, 1, 10, 0)

	found := ofKind(reportOn(l.String(), ledger.Options{}, ledger.ExternalFacts{}), Outlier)
	if len(found) != 1 || found[0].Remedy != nil {
		t.Errorf("got the outliers %+v, want one without a remedy", found)
	}
}

// The threads of a pod restart together, but do not get their first records together.
func TestFixSparesARestartedPodWhoseLastThreadHasDoneLittle(t *testing.T) {
	t.Parallel()
	for _, failingThreads := range []int{1, 3} {
		l, traffic := &Log{Version: "0.12.0"}, newTraffic(1)
		for pod := range 3 {
			for thread, restartedAt := range []float64{92, 92, 99} {
				m := l.Member(fmt.Sprint("pod-", pod))
				m.Client = fmt.Sprint("thread-", thread)
				m.ID = fmt.Sprint("m", pod, "-", thread)
				if pod > 0 {
					traffic.work(m, 0, 100, 1, 10, 0)
					continue
				}

				failureRate := 0.0
				if thread < failingThreads {
					failureRate = 1
				}
				traffic.work(m, 0, 90, 1, 10, failureRate)
				m.Close(91, Accepted)
				m.ID += "+"
				traffic.work(m, restartedAt, 100, 1, 10, 0)
			}
		}

		outliers := ofKind(reportOn(l.String(), ledger.Options{}, ledger.ExternalFacts{}), Outlier)
		if len(outliers) != 1 || outliers[0].Rule != "" {
			t.Errorf("%d failing threads: got %+v, want one outlier without a rule", failingThreads, outliers)
		}
	}
}

func TestThreadFailsAfterItsPodHasRecovered(t *testing.T) {
	t.Parallel()
	for name, failsAgain := range map[string]bool{"one thread fails again": true, "all stay healthy": false} {
		t.Run(name, func(t *testing.T) {
			l, w := &Log{Version: "0.12.0"}, newTraffic(1)
			for pod := range 3 {
				for thread := range 6 {
					m := l.Member(fmt.Sprint("pod-", pod))
					m.Client = fmt.Sprint("thread-", thread)
					m.ID = fmt.Sprint("m", pod, "-", thread)
					releases := map[bool]float64{true: 1}
					w.work(m, 0, 100, 4, 10, releases[pod == 0])
					w.work(m, 100, 400, 4, 10, 0)
					w.work(m, 400, 460, 4, 10, releases[failsAgain && pod == 0 && thread == 1])
				}
			}

			var ended, rules []string
			for _, f := range ofKind(reportOn(l.String(), ledger.Options{}, ledger.ExternalFacts{}), Outlier) {
				if f.Ongoing {
					rules = append(rules, f.Rule)
				} else {
					ended = append(ended, f.Text)
				}
			}
			selectsThread := len(rules) == 1 && strings.Contains(rules[0], `proxy: "pod-0", client_id: "thread-1"`)
			if len(ended) != 1 || selectsThread != failsAgain || (len(rules) > 0) != failsAgain {
				t.Errorf("got the ended outliers %q and the rules %q, want one for the pod, and a rule for the thread: %t",
					ended, rules, failsAgain)
			}
		})
	}
}
