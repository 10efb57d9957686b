package audit

import (
	"io"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/internal/plain"
	"github.com/ackproxy/ackproxy/policy"
)

func recorderFor(a *Auditor, r *policy.Request) plain.Recorder {
	client := &policy.Client{Conn: r.Conn, Principal: r.Principal, Software: r.Software, ClientID: string(r.ClientID)}
	return plain.ObserverOf(a).Recorder(client, string(r.GroupID), string(r.MemberID))
}

// plainOf returns an outcome as a plain exchange, or nil if it is none.
func plainOf(o *policy.Outcome) *plain.Exchange {
	r := &o.Request
	header := codec.RequestHeader{Version: 2, APIKey: r.APIKey, APIVersion: r.APIVersion, CorrelationID: r.CorrelationID, ClientID: r.ClientID}
	body := codec.ShareAcknowledgeRequest{GroupID: r.GroupID, MemberID: r.MemberID, ShareSessionEpoch: r.SessionEpoch, Topics: r.Topics}
	x := &plain.Exchange{Received: r.Received, Held: r.Held, Reply: o.Reply}
	if !x.Read(body.Append(header.Append(make([]byte, 4)), r.APIVersion)) {
		return nil
	}
	return x
}

// usualOutcome returns an outcome with any times, deliveries and results, whose request is plain.
func usualOutcome(t *testing.T, v variety) *policy.Outcome {
	var parts []part
	var held []policy.Held
	var rows []policy.PartitionResult
	for index := range int32(1 + v.IntN(8)) {
		p := part{topic: []codec.UUID{ordersID, otherID}[v.IntN(2)], index: index}
		for first := v.Int64N(9); len(p.batches) == 0 || v.chance(2); first += 3 + v.Int64N(3) {
			types := []int8{int8(1 + v.IntN(3)), int8(1 + v.IntN(3)), int8(1 + v.IntN(3))}
			p.batches = append(p.batches, batch(first, first+2, types[:1+2*v.IntN(2)]...))
		}
		parts = append(parts, p)
		if !v.chance(4) {
			held = append(held, policy.Held{TopicID: p.topic, Partition: index, Acquired: v.deliveries()})
		}
		if !v.chance(8) {
			rows = append(rows, policy.PartitionResult{TopicID: p.topic, Partition: index, ErrorCode: v.code(), ErrorMessage: v.text()})
		}
	}
	o := answered(share(t, parts...), rows...)
	o.Request.Held = held
	o.Request.Received = noon.Add(time.Duration(v.Int64N(int64(time.Minute))))
	o.Reply.Received = o.Request.Received.Add(time.Duration(v.Int64N(int64(time.Second))))
	return o
}

// Package proxy compares the two ways as a whole, but cannot set the clock.
func TestPlainExchangesHaveTheSameLines(t *testing.T) {
	t.Parallel()
	var logs [2]buffer
	general := start(t, Config{Sinks: []Sink{{Type: Writer, W: &logs[0]}}})
	short := start(t, Config{Sinks: []Sink{{Type: Writer, W: &logs[1]}}})
	recorder := recorderFor(short, &accept(t, 0).Request)
	v := variety{Rand: rand.New(rand.NewPCG(4, 3))}
	for range 300 {
		o := usualOutcome(t, v)
		general.Observe(o)
		if x := plainOf(o); recorder.Intend(x) {
			recorder.Observe(x, nil)
		} else {
			short.Observe(o)
		}
	}
	stop(t, general)
	stop(t, short)

	want, got := logs[0].lines(), logs[1].lines()
	for i := range min(len(want), len(got)) {
		if got[i] != want[i] {
			t.Fatalf("line %d:\n%s\nbut the general way has\n%s", i+1, got[i], want[i])
		}
	}
	if len(got) != len(want) {
		t.Errorf("%d lines, but the general way has %d", len(got), len(want))
	}
	for _, text := range []string{"late_ack", "ack_not_held", "partition_missing_in_reply", "presumed_archived", "frame_sha256"} {
		if !slices.ContainsFunc(got, func(line string) bool { return strings.Contains(line, text) }) {
			t.Errorf("no line has %s", text)
		}
	}
}

// What the journal refuses must take the general way, which counts it, and withholds it if intents are required.
func TestPlainIntentsThatDoNotFit(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	a := opened(t, Config{StateDir: dir, Sinks: []Sink{{Type: Writer, W: io.Discard}}, Journal: Journal{MaxBytes: 1 << 20}})
	defer stop(t, a)
	recorder := recorderFor(a, &accept(t, 0).Request)
	taken := 0
	for recorder.Intend(plainOf(accept(t, int64(taken)))) {
		taken++
		if taken > 1<<20/256 {
			t.Fatal("the journal has no limit")
		}
	}
	if events := recovered(t, crashed(t, dir)); taken == 0 || len(events) != taken {
		t.Errorf("%d intents were taken, and %d recovered", taken, len(events))
	}
}
