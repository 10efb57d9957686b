package dlq

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/internal/util/files"
	"github.com/ackproxy/ackproxy/policy"
)

// acknowledge returns the outcome of an acknowledgement of a delivery.
func (r *rig) acknowledge(d *policy.Delivery, ackType int8) *policy.Outcome {
	o := r.answered(d.Acquired[0].First, ackType, 0, r.now())
	o.Request.Held = []policy.Held{{TopicID: r.topic, Partition: 1, Acquired: d.Acquired}}
	return o
}

func (r *rig) savedCandidates() string {
	content, _ := os.ReadFile(r.policy.candidateFilePath())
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
		saved := r.savedCandidates()
		return strings.Count(saved, `"first"`) == 1 && strings.Contains(saved, `"first":4`)
	})

	r.policy.Close() // the end of the delivery was never reported
	r.start(nil)
	if l := r.letters("dlq.orders", 1)[0]; string(l.Key) != "key 4" || header(l, uncertainHeader) != "(none)" {
		t.Errorf("got the key %q and the headers %v, want a certain dead letter of offset 4", l.Key, l.Headers)
	}
	testkit.Eventually(t, "the file is removed", func() bool { return r.savedCandidates() == "" })
}

func TestDeliveryWhoseEndIsMissedExpires(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.start(nil)
	r.policy.Delivered(r.delivery(0, 5))
	testkit.Eventually(t, "the delivery is saved", func() bool { return r.savedCandidates() != "" })
	r.ahead.Store(int64(time.Hour))
	testkit.Eventually(t, "the file is removed", func() bool { return r.savedCandidates() == "" })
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
	if err := files.Replace(filepath.Join(SpoolDir(r.state, "dlq"), candidateFileName), []byte(content)); err != nil {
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
		path := filepath.Join(SpoolDir(r.state, "dlq"), candidateFileName)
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
