package redrive

import (
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/policy/dlq/internal/history"
)

func TestHistoryKeepsARoundWhileItsRecordCouldBeReplayed(t *testing.T) {
	inVirtualTime(t, func(r *virtualRig) {
		r.check(r.cluster.CreateTopic("broker-letters", 1, map[string]string{"retention.ms": "-1"}))
		r.check(r.cluster.CreateTopic("dlq.kept", 1, map[string]string{"retention.ms": "-1"}))
		for range 15 {
			put(r.t, r.client, &kgo.Record{Topic: "orders", Timestamp: time.Now().Add(100 * day)})
		}
		r.giveGroupsABrokerDLQ("broker-letters")

		// Offset 0 is gone with all its letters. 3 and 6 have one, 9 was replayed by a person, and 12 is in its topic.
		put(r.t, r.client, brokerLetterIn("broker-letters", 3), brokerLetterIn("dlq.kept", 6))
		var entries []*kgo.Record
		for _, offset := range []int{0, 3, 6, 9, 12} {
			dead := newEmptyCatalog(nil).parseDeadLetter(r.scheduled(offset, 0), "")
			if offset != 9 {
				dead.source.Round = dead.roundOrigin()
			}
			entries = append(entries, dead.source.Record())
		}
		r.createLastingHistory()
		put(r.t, r.client, entries...)
		r.check(r.cluster.DeleteRecords("orders", 0, 12))

		for _, want := range []struct {
			age        time.Duration
			tombstones int
		}{{6 * day, 0}, {2 * day, 1}, {0, 1}} {
			time.Sleep(want.age)
			r.check(trimHistory(r.t.Context(), r.schedulerOptions("orders")))

			var tombstones []history.Entry
			for _, record := range all(r.t, r.opts, history.Topic) {
				if entry, _ := history.Parse(record); entry.IsTombstone {
					tombstones = append(tombstones, entry)
				}
			}
			if len(tombstones) != want.tombstones || (len(tombstones) > 0 && tombstones[0].Offset != 0) {
				r.t.Fatalf("got the tombstones %+v, want %d, for offset 0", tombstones, want.tombstones)
			}
		}
	})
}

// giveGroupsABrokerDLQ responds in place of kfake, which does not know the setting.
func (r *virtualRig) giveGroupsABrokerDLQ(topic string) {
	r.cluster.ControlKey(kmsg.DescribeConfigs.Int16(), func(request kmsg.Request) (kmsg.Response, error, bool) {
		r.cluster.KeepControl()
		resource := request.(*kmsg.DescribeConfigsRequest).Resources[0]
		response := request.ResponseKind().(*kmsg.DescribeConfigsResponse)
		response.Resources = []kmsg.DescribeConfigsResponseResource{{
			ResourceType: resource.ResourceType,
			ResourceName: resource.ResourceName,
			Configs:      []kmsg.DescribeConfigsResponseResourceConfig{{Name: brokerDLQKey, Value: &topic}},
		}}
		return response, nil, resource.ResourceType == kmsg.ConfigResourceTypeGroupConfig
	})
}
