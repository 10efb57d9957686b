package live

import (
	"testing"
	"time"

	"github.com/ackproxy/ackproxy/internal/auditformat/proxystatus"
	"github.com/ackproxy/ackproxy/internal/inspect/roster"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

func TestDeliberatePauseIsNotMarked(t *testing.T) {
	unsaved := &event.Positions{Unstored: []event.TopicPartitions{{Topic: "orders", Partitions: []int32{0}}}}
	for _, c := range []struct {
		pause  proxystatus.Pause
		marked int
	}{
		{proxystatus.Pause{Reason: event.ReasonRule}, 0},
		{proxystatus.Pause{Reason: event.ReasonRule, Positions: unsaved}, 1},
		{proxystatus.Pause{Reason: event.ReasonPolicyDown}, 1},
		{proxystatus.Pause{Reason: event.ReasonNotRejoined}, 1},
	} {
		all := roster.ForLocalProxy("a", "0.10.0", &proxystatus.Status{Paused: []proxystatus.Pause{c.pause}},
			false, time.Now())
		if got := buildProxiesView(all, &query{}, false).Marked; got != c.marked {
			t.Errorf("%+v: %d proxies are marked, want %d", c.pause, got, c.marked)
		}
		if got := all.Proxies[0].Concerns; len(got) != 1 || got[0] != roster.GroupsPaused {
			t.Errorf("/status has the concerns %q, want groups_paused to stay", got)
		}
	}
}
