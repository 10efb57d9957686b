package kafkalog

import (
	"bytes"
	"context"
	"encoding/json"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/internal/auditformat/audittopic"
)

// silenceLookBack bounds the heartbeats that are read for a past period, and the time for which a vanished pod casts doubt.
const silenceLookBack = time.Hour

// silentBefore returns the runs that fell silent before a past period. They may only have lost the audit topic, and have gone on
// serving. known has a key for each run that a heartbeat of the period is from, or replaces.
func (t *Topic) silentBefore(ctx context.Context, index *snapshot, since time.Time, known map[string]bool) ([]Silent, error) {
	first, err := t.offsetsAt(ctx, index, since.Add(-silenceLookBack))
	if err != nil {
		return nil, err
	}
	end, err := t.offsetsAt(ctx, index, since)
	if err != nil {
		return nil, err
	}
	silent := map[string]Silent{}
	decoded := map[string]audittopic.Entry{} // a run repeats the same heartbeat
	p := audittopic.HeartbeatPartition(index.partitions())
	err = t.cursor(index, p, first[p], end[p]).each(ctx, func(r *kgo.Record) {
		e, repeated := decoded[string(r.Value)]
		if !repeated && bytes.Contains(r.Value, []byte(audittopic.KindHeartbeat)) {
			e = new(Skipped).entry(r)
		}
		if e.Kind != audittopic.KindHeartbeat {
			return
		}
		if !repeated {
			decoded[string(r.Value)] = e
		}
		if _, isKnown := known[e.Stream]; !isKnown {
			silent[e.Stream] = Silent{Stream: e.Stream, Groups: e.Groups, Heard: r.Timestamp}
		}
	})
	if err != nil {
		return nil, err
	}
	for _, e := range decoded {
		delete(silent, e.Replaces)
		if e.Stopped {
			delete(silent, e.Stream)
		}
	}
	if len(silent) == 0 {
		return nil, nil
	}
	// A last heartbeat is tried only once, but a stop or a start line reaches the topic even through the next run.
	p = audittopic.CommonPartition
	err = t.cursor(index, p, first[p], index.end[p]).each(ctx, func(r *kgo.Record) {
		var line struct{ Control control }
		if e := new(Skipped).entry(r); e.Kind == audittopic.KindControl && json.Unmarshal(e.Line, &line) == nil {
			for _, id := range line.Control.ends(e.Stream, t) {
				delete(silent, id)
			}
		}
	})
	if err != nil {
		return nil, err
	}
	return slices.SortedFunc(maps.Values(silent), func(a, b Silent) int { return strings.Compare(a.Stream, b.Stream) }), nil
}
