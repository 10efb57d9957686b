package fleet

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/ackproxy/ackproxy/internal/auditformat/audittopic"
	"github.com/ackproxy/ackproxy/internal/inspect/source/kafkalog"
)

func TestOutageEndsWhenTheProxiesHaveReturned(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMonitor()
		check := func(when, want string) {
			t.Helper()
			got := "none"
			if outage := m.topicOutage(); outage != nil && outage.IsCatchingUp {
				got = "catching up"
			} else if outage != nil {
				got = "outage"
			}
			if got != want {
				t.Errorf("%s: got %s, want %s", when, got, want)
			}
		}
		hear := func(stream string, lag int64) {
			for range heartbeatsToRecover {
				m.heartbeat(audittopic.Entry{Stream: stream}, time.Now())
			}
			m.setTopicStatus(kafkalog.Status{Connected: true, Lag: lag})
		}

		check("before the first response", "none")
		hear("long-gone/1", 0)
		for range 60 {
			time.Sleep(time.Second)
			hear("a/1", 0)
			hear("b/1", 0)
		}
		check("while the topic responds", "none")

		time.Sleep(time.Minute)
		check("while the follower waits", "outage")
		m.setTopicStatus(kafkalog.Status{Connected: true})
		check("when the topic responds again", "catching up")
		hear("a/1", 0)
		check("with one of two proxies", "catching up")
		hear("b/1", 500)
		check("with unread events", "catching up")
		hear("b/1", 0)
		check("with all events", "none")
	})
}
