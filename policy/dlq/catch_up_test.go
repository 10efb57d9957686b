package dlq

import (
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/policy"
)

// Rejects come faster than the topic's round trip, so the spool never runs empty by itself.
func TestSpoolIsLeftUnderTraffic(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	up := r.down(kerr.TopicAuthorizationFailed)
	r.start(nil)
	var offsets []int64

	spools := func() bool {
		offset := int64(len(offsets))
		offsets = append(offsets, offset)
		r.kept[offset] = policy.Record{Offset: offset, Value: []byte("order")}
		return hasSpooled(r.decide(r.request(1, reject(offset, offset))), 1)
	}

	if !spools() {
		t.Fatal("the dead letter was not spooled during the outage")
	}

	r.cluster.ControlKey(int16(kmsg.Produce), func(kmsg.Request) (kmsg.Response, error, bool) {
		time.Sleep(200 * time.Millisecond) // a distant cluster
		return nil, nil, false
	})

	up()

	testkit.Eventually(t, "a dead letter that goes straight to its topic", func() bool { return !spools() })
	if got, want := r.distinct("dlq.orders", len(offsets)), r.ids(offsets...); !slices.Equal(got, want) {
		t.Errorf("order of dead letters: got %v, want %v", got, want)
	}

	testkit.Eventually(t, "both notices", func() bool {
		return r.notices.has("go through the spool") && r.notices.has("is empty")
	})
}
