package kafkalog

import (
	"bytes"
	"io"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/internal/auditformat/audittopic"
	"github.com/ackproxy/ackproxy/internal/inspect/source"
)

const heartbeat = `{"v":1,"kind":"heartbeat","stream":"pod-a/0a1b2c3d","groups":["billing"]}`

// beat sends heartbeats by a clock that is behind, until the test ends.
func (r *rig) beat(behind time.Duration) {
	r.put("audit.index", 1, behind, heartbeat)
	var beating sync.WaitGroup
	r.Cleanup(beating.Wait)
	beating.Go(func() {
		for r.Context().Err() == nil {
			time.Sleep(100 * time.Millisecond)
			r.topic.client.ProduceSync(r.Context(), &kgo.Record{
				Topic:     "audit.index",
				Partition: 1,
				Value:     []byte(heartbeat),
				Timestamp: time.Now().Add(-behind),
			})
		}
	})
}

func TestClocksDiffer(t *testing.T) {
	for _, behind := range []time.Duration{30 * time.Second, -30 * time.Minute} {
		for _, alive := range []bool{true, false} {
			t.Run(behind.String(), func(t *testing.T) {
				r := newRig(t, kfake.SeedTopics(3, "audit", "audit.index"))
				r.put("audit", 0, behind, string(r.proxy.Acquire(nil, 7, 7, 1)))
				r.put("audit.index", 1, behind, heartbeat)

				if alive {
					r.beat(behind)
				}

				found := r.find("orders", 7, 1)
				if !alive { // as if an earlier search had waited
					r.topic.clock.seenSince = time.Now().Add(-audittopic.SilentAfter)
					r.topic.clock.lastEnd = heartbeatsEnd{found.search.index.id, 1}
				}

				r.check(found.ConfirmSilent(r.ctx))
				if (len(found.Silent) == 0) != alive || (time.Since(found.End)-behind).Abs() > 25*time.Second {
					t.Errorf("alive %v: got the silent proxies %v and an end %v ago, want none only if alive, and about %v ago",
						alive, found.Silent, time.Since(found.End), behind)
				}
			})
		}
	}
}

func TestViewGoesByTheBrokersClock(t *testing.T) {
	const behind = time.Hour
	r := newRig(t, kfake.SeedTopics(3, "audit", "audit.index"))
	r.beat(behind)
	view, err := r.topic.View(r.ctx)
	r.check(err)
	now, err := view.Now(r.ctx, time.Now().Add(-behind))
	if err != nil || (time.Since(now)-behind).Abs() > time.Minute {
		t.Errorf("age of the view: got %v, %v, want about %v", time.Since(now), err, behind)
	}
}

// await reads until a follower has sent some lines.
func (r *rig) await(source source.Source, lines []byte) {
	r.Helper()
	for got := []byte(nil); !bytes.Contains(got, lines); {
		b, err := source.Next()
		r.check(err)
		got = append(got, b.Lines...)
	}
}

func TestFollowerSurvivesNewTopics(t *testing.T) {
	r := newRig(t, kfake.SeedTopics(1, "audit", "audit.index"))
	beats := make(chan struct{}, 1000)
	source := r.topic.Follow(r.ctx, FollowOptions{
		Backlog: 10,
		Warn: func(text string) {
			t.Log(text)
		},
		Heartbeat: func(audittopic.Entry, time.Time) {
			beats <- struct{}{}
		},
	})
	defer source.Close()

	write := func(partition int32) []byte {
		lines := r.proxy.Acquire(nil, 7, 7, 1)
		r.put("audit", partition, 0, string(lines))
		return lines
	}

	r.await(source, write(0))

	r.check(r.cluster.DeleteTopic("audit"))
	r.check(r.cluster.CreateTopic("audit", 3, nil))
	_, err := kadm.NewClient(r.topic.client).CreatePartitions(r.ctx, 2, "audit.index") // heartbeats move to partition 1
	r.check(err)
	r.topic.client.PurgeTopicsFromProducing("audit")
	r.put("audit.index", 1, 0, heartbeat)
	r.await(source, write(2))

	for len(beats) == 0 {
		_, err := source.Next()
		r.check(err)
	}
}

// The brokers' clock is an hour ahead, so Until has passed for them.
func TestFollowerEndsByTheBrokersClock(t *testing.T) {
	r := newRig(t, kfake.SeedTopics(3, "audit", "audit.index"))
	r.beat(-time.Hour)
	source := r.topic.Follow(r.ctx, FollowOptions{Until: time.Now().Add(30 * time.Minute), Warn: func(text string) {
		t.Log(text)
	}})
	defer source.Close()

	for {
		if _, err := source.Next(); err != nil {
			if err != io.EOF || r.ctx.Err() != nil {
				t.Errorf("Next: got %v (context: %v), want io.EOF before the context ends", err, r.ctx.Err())
			}
			return
		}
	}
}
