package dlq

import (
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
)

func TestOldDeadLetterInTheSpool(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		limits      map[string]any
		oldBytes    int
		wantSpooled bool
	}{
		"nearly empty":        {map[string]any{"max_bytes": "1MiB"}, 10, true},
		"more than half full": {map[string]any{"max_bytes": "1MiB"}, 600 << 10, false},
		"explicit max_age":    {map[string]any{"max_bytes": "1MiB", "max_age": "7d"}, 10, false},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := newRig(t)
			r.down(kerr.NotEnoughReplicas)
			r.start(map[string]any{"spool": c.limits, "budget": "50ms"})
			r.keep(2)
			old := r.kept[0]
			old.Value = incompressible(c.oldBytes)
			r.kept[0] = old

			if v := r.decide(r.request(1, reject(0, 0))); !hasSpooled(v, 1) {
				t.Fatalf("verdict %+v, want the first dead letter spooled", v)
			}

			r.ahead.Store(int64(8 * 24 * time.Hour))
			if v := r.decide(r.request(1, reject(1, 1))); hasSpooled(v, 1) != c.wantSpooled {
				t.Errorf("eight days later: verdict %+v, want the dead letter spooled: %v", v, c.wantSpooled)
			}
		})
	}
}
