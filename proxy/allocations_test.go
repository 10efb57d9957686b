//go:build !race

package proxy

import (
	"context"
	"path/filepath"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/policy/audit"
)

// memberFrames returns a ShareFetch that accepts 100 records, and a response that delivers them.
func memberFrames() (request, answer []byte) {
	q, a := kmsg.NewPtrShareFetchRequest(), kmsg.NewPtrShareFetchResponse()
	q.Version, q.GroupID, q.MemberID, q.ShareSessionEpoch = 1, new("billing"), new("member"), 1
	q.Topics = []kmsg.ShareFetchRequestTopic{{Partitions: []kmsg.ShareFetchRequestTopicPartition{{
		AcknowledgementBatches: []kmsg.ShareFetchRequestTopicPartitionAcknowledgementBatch{
			{LastOffset: 99, AcknowledgeTypes: []int8{1}},
		},
	}}}}

	a.Version, a.AcquisitionLockTimeoutMillis = 1, 30_000
	a.Topics = []kmsg.ShareFetchResponseTopic{{Partitions: []kmsg.ShareFetchResponseTopicPartition{{
		Records:         []byte{},
		AcquiredRecords: []kmsg.ShareFetchResponseTopicPartitionAcquiredRecord{{LastOffset: 99, DeliveryCount: 1}},
	}}}}
	return kmsg.NewRequestFormatter().AppendRequest(nil, q, 1), reply(a, 1)
}

// The counts cover both directions, leases, metrics, the journal, digests and the writer of the audit log. The race
// detector empties pools at random, so this test is built without it.
func TestDefaultPathAllocations(t *testing.T) {
	fetch, delivery := memberFrames()
	for _, c := range []struct {
		name            string
		request, answer []byte
		events, most    int // for each request; no events: no sink
	}{
		{"ShareAcknowledge, metrics", shareAck(1, 1, 5), shareAckReply(1, 0), 0, 0},
		{"ShareAcknowledge, audit file", shareAck(1, 1, 5), shareAckReply(1, 0), 1, 1}, // the intent
		{"member, metrics", fetch, delivery, 0, 0},
		{"member, audit file", fetch, delivery, 2, 1},
	} {
		t.Run(c.name, func(t *testing.T) {
			const runs, requests = 20, 200
			a := defaultAuditor(t, c.events > 0)
			e := newExchanger(t, a)

			got := testing.AllocsPerRun(runs, func() {
				for range requests {
					e.exchange(t, c.request, c.answer)
				}
				for a.Stats().Queued > 0 {
					time.Sleep(time.Millisecond)
				}
			}) / requests
			if int(got) > c.most { // digests and pools that fill add a fraction
				t.Errorf("%.2f allocations for a request, want %d", got, c.most)
			}
			if s := a.Stats(); s.Dropped > 0 || s.Written < uint64(c.events*runs*requests) {
				t.Errorf("the audit log has not done its work: %+v", s)
			}

			t.Logf("%.2f allocations for a request", got)
		})
	}
}

func defaultAuditor(t *testing.T, withFile bool) *audit.Auditor {
	cfg := audit.Config{
		StateDir:   t.TempDir(),
		Requests:   true,
		Digest:     audit.Digest{Every: time.Minute},
		Registerer: prometheus.NewRegistry(),
		TopicName:  func(codec.UUID) (string, bool) { return "orders", true },
		OnError:    func(err error) { t.Error(err) },
	}

	if withFile {
		cfg.Sinks = []audit.Sink{{Type: audit.File, Path: filepath.Join(cfg.StateDir, "audit.jsonl")}}
	}

	a, err := audit.New(cfg)
	if err != nil {
		t.Fatal(err)
	}

	t.Cleanup(func() { a.Close(context.Background()) })
	return a
}
