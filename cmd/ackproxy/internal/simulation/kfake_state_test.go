package simulation

import (
	"fmt"
	"maps"
	"reflect"
	"testing"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/internal/testkit"
)

// kfake has no API for the state of a record, so this file reads its private fields. kfake must be at rest meanwhile.

// sharePartition is kfake's state of the group in one partition.
type sharePartition struct{ value reflect.Value }

// brokerRecord is kfake's state of a record at or above the start offset.
type brokerRecord struct {
	state         recordState
	deliveryCount int64
	holder        string
}

// privateField returns a field that can be read and set.
func privateField(of reflect.Value, name string) reflect.Value {
	field := of.FieldByName(name)
	if !field.IsValid() {
		panic(fmt.Sprintf("kfake has changed: %v has no field %s", of.Type(), name))
	}
	return reflect.NewAt(field.Type(), field.Addr().UnsafePointer()).Elem()
}

func sharePartitionsOf(cluster *kfake.Cluster) map[int32]sharePartition {
	groups := privateField(privateField(reflect.ValueOf(cluster).Elem(), "shareGroups"), "gs")
	shareGroup := groups.MapIndex(reflect.ValueOf(group))
	if !shareGroup.IsValid() {
		return nil
	}
	ofTopic := privateField(shareGroup.Elem(), "partitions").MapIndex(reflect.ValueOf(topic))
	if !ofTopic.IsValid() {
		return nil
	}

	partitions := map[int32]sharePartition{}
	for index, state := range ofTopic.Seq2() {
		partitions[int32(index.Int())] = sharePartition{value: state.Elem()}
	}
	return partitions
}

func (p sharePartition) startOffset() int64 { return privateField(p.value, "spso").Int() }

// forEachRecord calls visit with each record that kfake remembers. visit may change the record.
func (p sharePartition) forEachRecord(visit func(offset int64, r *brokerRecord)) {
	records := privateField(p.value, "records")
	current := reflect.New(records.Type().Elem()).Elem()
	state := privateField(current, "state")
	deliveryCount := privateField(current, "deliveryCount")
	holder := privateField(current, "acquiredBy")

	offset := reflect.New(records.Type().Key()).Elem()
	var r brokerRecord
	for each := records.MapRange(); each.Next(); {
		offset.SetIterKey(each)
		current.SetIterValue(each)
		r = brokerRecord{state: recordState(state.Int()), deliveryCount: deliveryCount.Int(), holder: holder.String()}
		before := r
		visit(offset.Int(), &r)
		if r != before {
			state.SetInt(int64(r.state))
			deliveryCount.SetInt(r.deliveryCount)
			holder.SetString(r.holder)
			records.SetMapIndex(offset, current)
		}
	}
}

// forgetLocks does what a new leader does in Kafka, and not in kfake: it knows neither the locks, nor the deliveries
// that they belong to.
func (p sharePartition) forgetLocks() {
	p.forEachRecord(func(_ int64, r *brokerRecord) {
		if r.state == stateHeld {
			*r = brokerRecord{state: stateWaiting, deliveryCount: r.deliveryCount - 1}
		}
	})
	privateField(p.value, "scanOffset").SetInt(p.startOffset())
}

// A kfake that names or numbers its state differently would make the truth wrong.
func TestStateOfKfakeIsUnderstood(t *testing.T) {
	t.Parallel()
	cluster := testkit.Broker(t, kfake.SeedTopics(1, topic))
	cluster.SetGroupConfigs(group, map[string]string{"share.auto.offset.reset": "earliest"})
	client := must(kgo.NewClient(kgo.SeedBrokers(cluster.ListenAddrs()...), kgo.DefaultProduceTopic(topic),
		kgo.ShareGroup(group), kgo.ConsumeTopics(topic), kgo.ShareMaxRecords(5), kgo.ShareMaxRecordsStrict()))
	defer client.Close()

	var records []*kgo.Record
	for range 5 {
		records = append(records, kgo.StringRecord("an order"))
	}
	client.PauseFetchTopics(topic)
	check(client.ProduceSync(t.Context(), records...).FirstErr())
	client.ResumeFetchTopics(topic)

	records = client.PollFetches(t.Context()).Records()
	if len(records) != 5 {
		t.Fatalf("got %d records in the first fetch, want 5", len(records))
	}
	client.PauseFetchTopics(topic)
	for offset, ack := range map[int]kgo.AckStatus{0: kgo.AckAccept, 2: kgo.AckAccept, 3: kgo.AckReject} {
		records[offset].Ack(ack)
	}
	check(client.FlushAcks(t.Context()))
	cluster.Close() // now it is at rest

	partition := sharePartitionsOf(cluster)[0]
	expect := func(want map[int64]string) {
		t.Helper()
		got := map[int64]string{}
		partition.forEachRecord(func(offset int64, r *brokerRecord) {
			got[offset] = fmt.Sprint(r.state, " ", r.deliveryCount, " ", r.holder != "")
		})
		if !maps.Equal(got, want) || partition.startOffset() != 1 {
			t.Errorf("got %v from offset %d on, want %v from offset 1 on", got, partition.startOffset(), want)
		}
	}
	expect(map[int64]string{1: "held 1 true", 2: "accepted 1 false", 3: "archived 1 false", 4: "held 1 true"})
	partition.forgetLocks()
	expect(map[int64]string{1: "waiting 0 false", 2: "accepted 1 false", 3: "archived 1 false", 4: "waiting 0 false"})
}
