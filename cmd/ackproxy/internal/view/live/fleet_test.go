package live

import (
	"fmt"
	"runtime"
	"testing"
	"time"

	"github.com/ackproxy/ackproxy/internal/inspect/findings"
	"github.com/ackproxy/ackproxy/internal/inspect/source"
	"github.com/ackproxy/ackproxy/internal/testkit/logtest"
	"github.com/ackproxy/ackproxy/internal/testkit/testenv"
)

func TestNoAnswerIsOKWithUnreadLines(t *testing.T) {
	l := new(logtest.Log)
	l.Member("pod").Deliver(0, 0, 9, 1).Ack(1, "accept")
	now := logtest.Time(30)
	for name, change := range map[string]func(*feed, *Config){
		"up to date": func(*feed, *Config) {},
		"behind":     func(f *feed, _ *Config) { f.behindSince = now.Add(-5 * time.Second) },
		"overrun":    func(f *feed, _ *Config) { f.missedAt = now.Add(-time.Minute) },
		"cut off":    func(_ *feed, c *Config) { c.Connected = func() bool { return false } },
	} {
		f, cfg := feedOf(t, l.Lines()...), &Config{}
		change(f, cfg)
		checks := f.cachedReport(now, cfg).Checks
		for _, question := range []findings.Question{findings.Accounted, findings.Succeeds} {
			if (checks[question] == findings.OK) != (name == "up to date") {
				t.Errorf("%s: got checks %v, want ok only when up to date", name, checks)
			}
		}
	}
}

// addShortLived adds groups that each have a pod, a topic and a record in each partition. One begins each second.
func addShortLived(f *feed, first, end, partitions int) {
	l := New(Config{Sink: "kafka:"})
	for i := first; i < end; i++ {
		log := new(logtest.Log)
		m := log.Member(fmt.Sprint("pod-", i))
		m.Group = fmt.Sprint("group-", i)
		m.Topic = fmt.Sprint("topic-", i)

		for m.Partition = range partitions {
			m.Deliver(float64(i), 0, 0, 1).Ack(float64(i)+0.5, "accept")
		}

		f.applyBatch(source.Batch{CaughtUp: true}, l.parseEvents([]byte(log.String())), false)
		if (i+1)%250 == 0 {
			f.model.analysis.computeTime = 0
			f.cachedReport(logtest.Time(float64(i+1)), &l.cfg)
		}
	}
}

func TestShortLivedGroupsAreForgotten(t *testing.T) {
	t.Parallel()
	f := feedOf(t)
	addShortLived(f, 0, testenv.Rounds(2500, 2250), 1)
	if m := f.model; m.windows.Len() != idleEvictionThreshold || m.members.Len() != idleEvictionThreshold ||
		m.facts.Len() > 2*idleEvictionThreshold {
		t.Errorf("after eviction: got %d windows, %d members and %d groups, want %d windows and members, and at most twice as many groups",
			m.windows.Len(), m.members.Len(), m.facts.Len(), idleEvictionThreshold)
	}
}

// BenchmarkShortLivedGroups shows that the live heap levels off.
func BenchmarkShortLivedGroups(b *testing.B) {
	for b.Loop() {
		f := &feed{model: newModel()}
		added := 0
		for _, groups := range []int{1000, 4000, 16_000, 40_000} {
			addShortLived(f, added, groups, 3)
			added = groups
			runtime.GC()
			var memory runtime.MemStats
			runtime.ReadMemStats(&memory)
			b.ReportMetric(float64(memory.HeapAlloc)/(1<<20), fmt.Sprint("MiB-after-", groups))
		}
		runtime.KeepAlive(f)
	}
}
