package kafkalog

import (
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/internal/testkit"
)

func TestFollowerBeginsWithoutALeader(t *testing.T) {
	r := newRig(t, kfake.SeedTopics(2, "audit", "audit.index"))
	readable, late := r.proxy.Acquire(nil, 7, 7, 1), r.proxy.Acquire(nil, 8, 8, 1)
	r.put("audit", 0, 0, string(readable))
	r.put("audit", 1, 0, string(late))
	outage := r.cluster.Fault(kfake.Fault{
		Keys:       []kmsg.Key{kmsg.ListOffsets, kmsg.Fetch},
		Topic:      "audit",
		Partitions: []int32{1},
		Err:        kerr.LeaderNotAvailable,
		Count:      -1,
	})

	var status atomic.Pointer[Status]
	source := r.topic.Follow(r.ctx, FollowOptions{Backlog: 10, Warn: func(text string) {
		t.Log(text)
	}, Status: func(s Status) { status.Store(&s) }})
	defer source.Close()

	r.await(source, readable)
	testkit.Eventually(t, "a status", func() bool { return status.Load() != nil })
	testkit.EventuallyAll(t, func(try *testkit.Attempt) {
		s := status.Load()
		if s.Complete() {
			t.Fatalf("the status is %+v, want none that is complete during the outage", s)
		}
		if !strings.Contains(s.Offline, "partition 1 of audit") {
			try.Errorf("the status is %+v, want partition 1 of audit to be offline", s)
		}
	})

	outage.Remove()
	r.await(source, late)
	testkit.EventuallyAll(t, func(try *testkit.Attempt) { // the status follows its lines
		if s := status.Load(); !s.Complete() {
			try.Errorf("the status is %+v, want a complete one", s)
		}
	})
}

func TestLeaderIsLostDuringARead(t *testing.T) {
	r := newRig(t, kfake.SeedTopics(2, "audit", "audit.index"))
	for p := range int32(2) {
		r.put("audit", p, 0, string(r.proxy.Acquire(nil, 7, 7, 1)))
	}

	r.cluster.Fault(kfake.Fault{
		Keys:       []kmsg.Key{kmsg.Fetch},
		Partitions: []int32{0},
		Err:        kerr.KafkaStorageError,
		Count:      -1,
	})

	lines := 0
	read, err := r.topic.Lines(r.ctx, time.Time{}, time.Time{}, func([]byte) { lines++ })
	if err != nil || lines != 1 || !strings.Contains(read.Offline, "partition 0 of audit") {
		t.Errorf("got %d lines, %+v, %v, want 1 line and partition 0 of audit offline", lines, read, err)
	}
}
