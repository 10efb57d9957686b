package kafkalog

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"

	"github.com/ackproxy/ackproxy/internal/inspect/roster"
)

// An older release has named itself only at its start, days ago. Another proxy has fallen silent.
func TestSignsGoByTheBrokersClock(t *testing.T) {
	const start = `{"v":1,"kind":"control","stream":"pod-a/0a1b2c3d","line":{"v":1,"type":"audit.control","id":"01",` +
		`"stream":{"id":"pod-a/0a1b2c3d","seq":1},"time":{"event":"2026-01-15T09:00:00.000000Z"},"proxy":{"version":"0.7.0"},"control":{"kind":"start"}}}`
	for _, behind := range []time.Duration{0, 3 * time.Hour, -3 * time.Hour} {
		t.Run(behind.String(), func(t *testing.T) {
			r := newRig(t, kfake.SeedTopics(3, "audit", "audit.index"))
			r.put("audit.index", 0, 72*time.Hour, start)
			r.put("audit.index", 1, behind+30*time.Minute, `{"v":1,"kind":"heartbeat","stream":"pod-b/1"}`)
			r.beat(behind)
			var runs roster.Runs
			signs, err := r.topic.ReadLiveness(r.ctx, time.Hour, &runs)
			r.check(err)

			var got []string
			for _, p := range runs.Roster(roster.View{
				Now:   signs.Now,
				Since: signs.Since,
				Basis: roster.FromHeartbeats,
			}).Proxies {
				got = append(got, fmt.Sprintf("%s of release %q, seen %v ago",
					p.Name, p.Release, signs.Now.Sub(p.LastSeen).Round(10*time.Minute)))
			}

			want := []string{`pod-b of release "", seen 30m0s ago`, `pod-a of release "0.7.0", seen 0s ago`}
			if !slices.Equal(got, want) {
				t.Errorf("with the brokers' clock %v behind, the proxies are\n%s\nwant\n%s",
					behind, strings.Join(got, "\n"), strings.Join(want, "\n"))
			}
		})
	}
}

func TestSignsWithoutIndex(t *testing.T) {
	r := newRig(t, kfake.SeedTopics(3, "audit"))
	if _, err := r.topic.ReadLiveness(r.ctx, time.Hour, new(roster.Runs)); !errors.Is(err, ErrNoIndex) {
		t.Errorf("got %v, want ErrNoIndex", err)
	}
}

// The next run crashes before its first heartbeat, so nothing promises that it has sent the journal.
func TestKilledRunWhoseSuccessorNeverBeats(t *testing.T) {
	const start = `{"v":1,"kind":"control","stream":"pod-a/2","line":{"v":1,"type":"audit.control","id":"01","stream":{"id":"pod-a/2","seq":1},` +
		`"time":{"event":"2026-01-15T09:00:00.000000Z"},"control":{"kind":"start","previous":[{"sink":"kafka:audit","ended":"cut_off","stream":"pod-a/1"}]}}}`
	r := newRig(t, kfake.SeedTopics(3, "audit", "audit.index"))
	r.put("audit.index", 1, 10*time.Minute, `{"v":1,"kind":"heartbeat","stream":"pod-a/1"}`)
	r.put("audit.index", 0, 5*time.Minute, start)
	r.beat(0)
	read, err := r.topic.Lines(r.ctx, time.Now().Add(-time.Hour), time.Time{}, func([]byte) {})
	r.check(err)
	if len(read.Silent) != 1 || read.Silent[0].Stream != "pod-a/1" {
		t.Errorf("the silent runs are %v, want pod-a/1", read.Silent)
	}
}

func TestSignsAreReadOnce(t *testing.T) {
	r := newRig(t, kfake.SeedTopics(3, "audit", "audit.index"))
	for pod := range 300 {
		r.put("audit.index", 1, 0, fmt.Sprintf(`{"v":1,"kind":"heartbeat","stream":"pod-%d/1"}`, pod))
	}
	var runs roster.Runs
	signs, err := r.topic.ReadLiveness(r.ctx, time.Hour, &runs)
	r.check(err)
	first := r.topic.BytesRead.Swap(0)

	r.put("audit.index", 1, 0, `{"v":1,"kind":"heartbeat","stream":"new/1"}`)
	signs, err = r.topic.ReadLivenessAfter(r.ctx, signs, time.Hour, &runs)
	r.check(err)
	proxies := runs.Roster(roster.View{Now: signs.Now, Since: signs.Since, Basis: roster.FromHeartbeats}).Proxies
	if second := r.topic.BytesRead.Load(); second > first/5 || len(proxies) != 301 {
		t.Errorf("read %d bytes after %d, and found %d proxies, want only the new heartbeat read, and 301",
			second, first, len(proxies))
	}
}
