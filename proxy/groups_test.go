package proxy

import (
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/internal/wiring"
	"github.com/ackproxy/ackproxy/internal/wiring/fetchlimit"
)

func TestOnlyConfirmedGroupsAreListed(t *testing.T) {
	t.Parallel()
	r := newGateRig(t, fetchlimit.Limit{})
	for group, code := range map[string]int16{"claimed": kerr.GroupAuthorizationFailed.Code, "confirmed": 0} {
		q := fetchOf(group)
		q.ShareSessionEpoch = 0
		r.exchange(q, 2, &kmsg.ShareFetchResponse{ErrorCode: code})
	}

	if got, want := (groupLister{r.server}).Groups(),
		[]wiring.Group{{Name: "confirmed", Members: 1}}; !slices.Equal(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}

	r.client.Close()
	testkit.Eventually(t, "the group without its member", func() bool {
		return slices.Equal(groupLister{r.server}.Groups(), []wiring.Group{{Name: "confirmed"}})
	})
}

func TestRecordIsOnItsWayOrHeld(t *testing.T) {
	t.Parallel()
	r := newGateRig(t, fetchlimit.Limit{})
	q := fetchOf("g")
	if _, err := r.client.Write(request(q, 2, 1)); err != nil {
		t.Fatal(err)
	}

	r.received(q)
	if holders, fetches := (groupLister{r.server}).Holders(); len(holders) != 0 || fetches["g"] != 1 {
		t.Errorf("during the fetch: %+v and %v, want only that fetch", holders, fetches)
	}

	delivery := kmsg.NewShareFetchResponseTopicPartition()
	delivery.AcquiredRecords = []kmsg.ShareFetchResponseTopicPartitionAcquiredRecord{{LastOffset: 2, DeliveryCount: 1}}
	r.answers <- &kmsg.ShareFetchResponse{Version: 2, AcquisitionLockTimeoutMillis: 600_000,
		Topics: []kmsg.ShareFetchResponseTopic{{Partitions: []kmsg.ShareFetchResponseTopicPartition{delivery}}}}
	testkit.Eventually(t, "three held records, and no fetch", func() bool {
		holders, fetches := (groupLister{r.server}).Holders()
		if len(holders)+fetches["g"] == 0 {
			t.Fatal("the records are neither on their way nor held")
		}
		return len(holders) == 1 && holders[0].Records == 3 && holders[0].MemberID == "m" && fetches["g"] == 0
	})
}
