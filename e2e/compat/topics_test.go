package compat

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

// storedRecord is a record of a topic whose keys and values are text.
type storedRecord struct {
	Partition  int32
	Key, Value string
}

// dump returns the records of a topic. Those of one partition are in order.
func (r *rig) dump(topic string) (records []storedRecord) {
	r.t.Helper()
	ends, err := kadm.NewClient(r.client).ListEndOffsets(r.ctx, topic)
	check(r.t, err)
	check(r.t, ends.Error())
	left := int64(0)
	ends.Each(func(end kadm.ListedOffset) { left += end.Offset })
	consumer := r.connect(r.broker, kgo.ConsumeTopics(topic), kgo.KeepControlRecords())
	defer consumer.Close()
	for left > 0 {
		check(r.t, r.ctx.Err())
		consumer.PollFetches(r.ctx).EachRecord(func(record *kgo.Record) {
			if record.Offset >= ends[topic][record.Partition].Offset {
				return
			}
			left--
			if !record.Attrs.IsControl() {
				records = append(records, storedRecord{record.Partition, string(record.Key), string(record.Value)})
			}
		})
	}
	return records
}

// produce writes records to their partitions of a topic.
func (r *rig) produce(topic string, records []storedRecord) {
	producer := r.connect(r.broker, kgo.RecordPartitioner(kgo.ManualPartitioner()))
	defer producer.Close()
	var all []*kgo.Record
	for _, s := range records {
		all = append(all, &kgo.Record{Topic: topic, Partition: s.Partition, Key: []byte(s.Key), Value: []byte(s.Value)})
	}
	check(r.t, producer.ProduceSync(r.ctx, all...).FirstErr())
}

func writeRecords(t *testing.T, path string, records []storedRecord) {
	var text strings.Builder
	for _, record := range records {
		check(t, json.NewEncoder(&text).Encode(record))
	}
	write(t, path, text.String())
}

func readRecords(t *testing.T, path string) (records []storedRecord) {
	for _, line := range lines(read(t, path)) {
		var record storedRecord
		check(t, json.Unmarshal([]byte(line), &record))
		records = append(records, record)
	}
	return records
}
