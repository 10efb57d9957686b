package redrive

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/policy/dlq/letter"
)

// purgeRig has a broker with the topics orders, retry and dlq.orders.
type purgeRig struct {
	t       *testing.T
	cluster *kfake.Cluster
	opts    []kgo.Opt
	client  *kgo.Client
}

func newPurgeRig(t *testing.T) *purgeRig {
	r := &purgeRig{t: t}
	r.cluster, r.opts, r.client = broker(t, "orders", "retry", "dlq.orders")
	return r
}

func (r *purgeRig) check(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

func (r *purgeRig) put(records ...*kgo.Record) {
	r.t.Helper()
	put(r.t, r.client, records...)
}

func (r *purgeRig) filter(terms ...string) Filter {
	filter, err := ParseFilter(terms)
	r.check(err)
	return filter
}

func (r *purgeRig) options(terms ...string) PurgeOptions {
	return PurgeOptions{Client: r.opts, Topic: "dlq.orders", Filter: r.filter(terms...)}
}

func (r *purgeRig) purge(terms ...string) PurgeResult {
	r.t.Helper()
	result, err := Purge(r.t.Context(), r.options(terms...))
	r.check(err)
	return result
}

// killPurgeBeforeCut runs a purge that moves all records, but cuts only some partitions.
func (r *purgeRig) killPurgeBeforeCut(cuts int) {
	r.t.Helper()
	ctx, kill := context.WithCancel(r.t.Context())
	defer kill()
	r.cluster.ControlKey(kmsg.DeleteRecords.Int16(), func(kmsg.Request) (kmsg.Response, error, bool) {
		if cuts--; cuts >= 0 {
			return nil, nil, false
		}
		kill()
		return nil, context.Canceled, true
	})
	if _, err := Purge(ctx, r.options()); err == nil {
		r.t.Fatal("the purge has ended before its kill")
	}
}

func (r *purgeRig) discard(terms ...string) {
	r.t.Helper()
	_, err := Discard(r.t.Context(), DiscardOptions{Client: r.opts, Topic: "dlq.orders", Filter: r.filter(terms...)})
	r.check(err)
}

func (r *purgeRig) replay(terms ...string) Result {
	r.t.Helper()
	result, err := Run(r.t.Context(), Options{Client: r.opts, Topic: "dlq.orders", Filter: r.filter(terms...)})
	r.check(err)
	return result
}

func (r *purgeRig) records() []*kgo.Record { return all(r.t, r.opts, "dlq.orders") }

func (r *purgeRig) letters() (letters []Letter) {
	r.t.Helper()
	topics := []string{"dlq.orders"}
	inspector, err := NewInspectorForTopics(r.t.Context(), r.opts, topics, func(string) {})
	r.check(err)
	r.check(inspector.Read(r.t.Context(), ReadOptions{Client: r.opts, Topics: topics, KeepsOrder: true},
		func(l *Letter, _ *kgo.Record, isLetter bool) {
			if isLetter {
				letters = append(letters, *l)
			}
		}))
	return letters
}

// states returns GROUP/OFFSET=STATE for each dead letter, as inspect sees it.
func (r *purgeRig) states() (states []string) {
	r.t.Helper()
	for _, l := range r.letters() {
		states = append(states, fmt.Sprintf("%s/%d=%s", l.Group, l.SourceOffset, l.State))
	}
	slices.Sort(states)
	return states
}

func (r *purgeRig) wantStates(want ...string) {
	r.t.Helper()
	if got := r.states(); !slices.Equal(got, want) {
		r.t.Fatalf("got the dead letters %v, want %v", got, want)
	}
}

func (r *purgeRig) stateByRecord() map[int64]string {
	return maps.Collect(func(yield func(int64, string) bool) {
		for _, l := range r.letters() {
			yield(l.SourceOffset, l.State)
		}
	})
}

// acceptNote returns the note of an Accept for dead(n, nil). It is too old to be kept for its age.
func acceptNote(n int, reason letter.Reason) *kgo.Record {
	note := dead(n, func(l *letter.Letter) {
		l.Reason, l.Payload, l.Source = reason, letter.Unavailable, nil
		l.Time = time.Now().Add(-noteGracePeriod)
	})
	note.Timestamp = time.Now().Add(-noteGracePeriod)
	return note
}

func uncertainAt(deliveryCount int16) func(*letter.Letter) {
	return func(l *letter.Letter) { l.LimitUnknown, l.DeliveryCount = true, deliveryCount }
}

func inPartition(partition int32, record *kgo.Record) *kgo.Record {
	record.Partition = partition
	return record
}
