package dlq

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/internal/testkit/testenv"
	"github.com/ackproxy/ackproxy/internal/util/files"
	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/dlq/internal/owed"
)

// acknowledge returns the outcome of an acknowledgement of a delivery.
func (r *rig) acknowledge(d *policy.Delivery, ackType int8) *policy.Outcome {
	o := r.answered(d.Acquired[0].First, ackType, 0, r.now())
	o.Request.Held = []policy.Held{{TopicID: r.topic, Partition: 1, Acquired: d.Acquired}}
	return o
}

func (r *rig) savedDeliveries() string {
	content, _ := os.ReadFile(filepath.Join(SpoolDir(r.state, "dlq"), owed.SnapshotName))
	return string(content)
}

func TestOnlyOpenLastDeliveriesAreSaved(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.fill(6, kgo.NoCompression())
	r.start(map[string]any{"source": r.address()})
	<-r.policy.groups.Refresh("g1")

	r.policy.Delivered(r.delivery(0, 4))
	accepted := r.delivery(1, 5)
	r.policy.Delivered(accepted)
	_ = r.policy.Intend(r.acknowledge(accepted, policy.Accept))
	reportedLate := r.delivery(2, 5) // in a plugin
	r.policy.Observe(r.acknowledge(reportedLate, policy.Accept))
	r.policy.Delivered(reportedLate)
	moved := r.lapse(3, 5)
	moved.Why = policy.LeaderChanged
	r.policy.Delivered(&moved.Delivery)
	r.policy.Lapsed(moved)
	renewed := r.delivery(4, 5)
	r.policy.Delivered(renewed)
	_ = r.policy.Intend(r.acknowledge(renewed, policy.Renew))

	testkit.Eventually(t, "only the renewed delivery is saved", func() bool {
		saved := r.savedDeliveries()
		return strings.Count(saved, `"first"`) == 1 && strings.Contains(saved, `"first":4`)
	})

	r.policy.Close() // the end of the delivery was never reported
	r.start(nil)
	if l := r.letters("dlq.orders", 1)[0]; string(l.Key) != "key 4" || header(l, uncertainHeader) != "(none)" {
		t.Errorf("got the key %q and the headers %v, want a certain dead letter of offset 4", l.Key, l.Headers)
	}
	testkit.Eventually(t, "the file is removed", func() bool { return r.savedDeliveries() == "" })
}

func TestDeliveryWhoseEndIsMissedExpires(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.start(nil)
	r.policy.Delivered(r.delivery(0, 5))
	testkit.Eventually(t, "the delivery is saved", func() bool { return r.savedDeliveries() != "" })
	r.ahead.Store(int64(time.Hour))
	testkit.Eventually(t, "the file is removed", func() bool { return r.savedDeliveries() == "" })
	r.wantOnlyLetters()
}

func TestFirstFormatOfLastDeliveriesOpens(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.fill(3, kgo.NoCompression())
	content := `{"version":1,"deliveries":[{"group":"g1","member":"m1","client_id":"app","principal":"User:alice",` +
		`"topic":"orders","topic_id":"` + r.topic.String() + `","partition":1,"first":1,"last":2,"dense":true,` +
		`"delivery_count":5,"acquired_at":"2027-01-05T10:00:00Z","reason":"lock_expired_at_limit","message":"m",` +
		`"held":true}]}`
	if err := files.Replace(filepath.Join(SpoolDir(r.state, "dlq"), owed.SnapshotName), []byte(content)); err != nil {
		t.Fatal(err)
	}

	r.start(map[string]any{"source": r.address()})
	for _, l := range r.letters("dlq.orders", 2) {
		if header(l, "ackproxy.payload") != "refetched" || header(l, "ackproxy.principal") != "User:alice" {
			t.Errorf("got the headers %v, want the payload from the source, and the principal", l.Headers)
		}
	}
}

func TestUnreadableLastDeliveriesAreSetAside(t *testing.T) {
	t.Parallel()
	for _, content := range []string{"", `{"version":1,"deliv`, `{"version":2}`, `{"version":1,"deliveries":[{}]}`} {
		r := newRig(t)
		path := filepath.Join(SpoolDir(r.state, "dlq"), owed.SnapshotName)
		if err := files.Replace(path, []byte(content)); err != nil {
			t.Fatal(err)
		}

		r.start(nil)
		testkit.Eventually(t, "the error", func() bool { return r.notices.has(path + " cannot be read") })
		if kept, err := os.ReadFile(path + ".damaged"); err != nil || string(kept) != content {
			t.Errorf("got %q and the error %v, want the file %q under another name", kept, err, content)
		}
	}
}

// saveScattered leaves the last deliveries of every second record, as a killed process does.
func (r *rig) saveScattered(records int) {
	r.t.Helper()
	deliveries := make([]string, records)
	for i := range deliveries {
		deliveries[i] = fmt.Sprintf(`{"group":"g1","member":"m1","topic":"orders","topic_id":%q,"partition":1,"first":%d,`+
			`"last":%[2]d,"dense":true,"delivery_count":5,"acquired_at":"2027-01-05T10:00:00Z",`+
			`"reason":"lock_expired_at_limit","message":"m","held":true}`, r.topic, 2*i)
	}
	content := `{"version":1,"deliveries":[` + strings.Join(deliveries, ",") + "]}"
	if err := files.Replace(filepath.Join(SpoolDir(r.state, "dlq"), owed.SnapshotName), []byte(content)); err != nil {
		r.t.Fatal(err)
	}
}

func (r *rig) awaitWritten(records int) {
	r.t.Helper()
	testkit.Eventually(r.t, "each record is written or lost", func() bool {
		m := r.policy.metrics
		return value(m.offsetsByState[stateProduced])+value(m.offsetsByState[stateSpooled])+value(m.lostWithoutDLQ) >=
			float64(records)
	})
	if lost := value(r.policy.metrics.lostWithoutDLQ); lost > 0 {
		r.t.Errorf("got %v lost records of %d, want 0, because the topic and the spool work", lost, records)
	}
}

func TestManySavedDeliveriesAllGetTheirLetter(t *testing.T) {
	testenv.Bulk(t)
	t.Parallel()
	r := newRig(t)
	r.saveScattered(25_000)
	r.start(map[string]any{"payload": "omitted"})
	r.awaitWritten(25_000)
}

// BenchmarkRecovery measures the start after a kill. The payloads come from the source topic.
func BenchmarkRecovery(b *testing.B) {
	for _, records := range []int{900, 9000, 36_000} {
		b.Run(fmt.Sprint(records), func(b *testing.B) {
			b.ReportAllocs()
			r := newRig(b)
			r.fill(2*records, kgo.NoCompression())
			for b.Loop() {
				r.saveScattered(records)
				r.start(map[string]any{"source": r.address()})
				r.awaitWritten(records)
				r.policy.Close()
			}
		})
	}
}
