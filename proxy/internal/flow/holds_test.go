package flow

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/ackproxy/ackproxy/internal/wiring/chainhook"
	"github.com/ackproxy/ackproxy/internal/wiring/fetchlimit"
)

type fakeHolder map[string]chainhook.Hold

func (fakeHolder) Name() string                            { return "dlq" }
func (h fakeHolder) HeldGroups() map[string]chainhook.Hold { return h }

func TestHoldPausesUnlessARestartWouldSkipTheBacklog(t *testing.T) {
	unstored := startOffsetsResponse(0, 5, -1)
	for name, c := range map[string]struct {
		hold         chainhook.Hold
		startOffsets []byte
		wantRecords  int32
	}{
		"all are stored":       {startOffsets: startOffsetsResponse(0, 5, 7)},
		"the query is refused": {startOffsets: startOffsetsResponse(kerr.GroupAuthorizationFailed.Code)},
		"one is not stored":    {startOffsets: unstored, wantRecords: 500},
		"earliest":             {hold: chainhook.Hold{StartsAtEarliest: true}, startOffsets: unstored},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t, fetchlimit.Limit{})
			holder := fakeHolder{"other": {}}
			r.cfg.Holders = []chainhook.GroupHolder{holder}
			r.wantFetch(500)

			holder["g"] = c.hold
			r.wantFetch(0)
			r.OnStartOffsets(r.heartbeat(7, 0), c.startOffsets)
			r.wantFetch(c.wantRecords)
			if !r.heartbeat(7, 0).recordsWait {
				t.Error("the start offsets are no longer followed, want that for as long as the hold lasts")
			}

			clear(holder)
			r.wantFetch(500)
			if n := r.PausedGroups(); n != 0 {
				t.Errorf("got %d paused groups after the hold, want 0", n)
			}
		})
	}
}
