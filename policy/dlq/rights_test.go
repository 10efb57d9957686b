package dlq

import (
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/policy"
)

// TestClaimedRecords: a client that only claims to hold a record cannot make the policy use its own permissions.
// Nothing is fetched, written, created or asked for.
func TestClaimedRecords(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	asked := 0 // except for the first check of the connection
	r.cluster.Control(func(q kmsg.Request) (kmsg.Response, error, bool) {
		r.cluster.KeepControl()
		if q.Key() != int16(kmsg.ApiVersions) && q.Key() != int16(kmsg.Metadata) {
			asked++
		}
		return nil, nil, false
	})

	r.start(map[string]any{"source": r.address(), "create": map[string]any{"replication": 1}})
	r.keep(10)
	q := r.request(0, accept(0, 2), reject(3, 7), release(8, 9))
	q.Partitions[0].Topic = ""
	v := r.decide(q)
	want := policy.Edit{TopicID: r.topic, Partition: 1, First: 3, Last: 7, Action: policy.Change, Type: policy.Release,
		Cause: policy.CauseNotHeld}

	for i := range v.Edits {
		v.Edits[i].Reason = ""
	}

	if len(v.Edits) != 1 || v.Edits[0] != want || !strings.Contains(v.Reason, reasonNotHeld) ||
		value(r.policy.metrics.notHeld) != 1 {
		t.Errorf("verdict: got %+v, want only the edit %+v, explained and counted as not held", v, want)
	}
	if asked > 0 || r.policy.groups.Len() > 0 {
		t.Errorf("got %d requests to the cluster and %d cached groups, want none", asked, r.policy.groups.Len())
	}

	q = inTwoPartitions(r.request(0, reject(3, 7)))
	q.Partitions = append(q.Partitions, q.Partitions[1])
	q.Partitions[1].Ranges = []policy.Range{reject(8, 9)}
	q.Partitions[2].Ranges = []policy.Range{reject(10, 10)}
	q.Partitions[2].TopicID[0]++
	if got, want := results(r.decide(q)), "5 released, 2 released, 1 released"; got != want {
		t.Errorf("adjacent offsets in another partition and another topic: got %q, want %q", got, want)
	}
}

// TestOneLetterForEachDelivery: a client can repeat a Reject that the broker refuses, but that must not write another
// dead letter each time. A record that was only released before has none yet.
func TestOneLetterForEachDelivery(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.start(nil)
	r.keep(2)

	q := r.request(1, reject(0, 1))
	for _, c := range []struct {
		before int8
		count  int16
		reason string
	}{{0, 1, "2 produced"}, {policy.Reject, 1, ""}, {policy.Release, 1, "2 produced"}, {policy.Release, 5, ""}} {
		q.Partitions[0].Acquired[0].Forwarded, q.Partitions[0].Acquired[0].DeliveryCount = c.before, c.count
		if v := r.decide(q); results(v) != c.reason {
			t.Errorf("%+v: got verdict %+v, want %q", c, v, c.reason)
		}
	}
}
