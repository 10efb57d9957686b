package record

import (
	"encoding/binary"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/policy"
)

// tagPlainExchange begins a shorter form of KindExchange, which release 0.4.0 wrote for small, regular requests. It has
// ranges in place of batches, and nothing about the frame. It is only read.
const tagPlainExchange = 50

// plainRequest decodes the fields of that form that follow the delivery limit. Each range becomes a batch.
func (d *Decoder) plainRequest(x *Exchange) {
	*x = Exchange{}
	x.Carrier = policy.Carrier(d.byte())
	x.APIKey = int16(d.int())
	x.APIVersion = int16(d.int())
	x.CorrelationID = int32(d.int())
	x.SessionEpoch = int32(d.int())
	x.Received = d.time()
	for range d.count() {
		topic := codec.AckTopic{TopicID: d.uuid()}
		partition := codec.AckPartition{PartitionIndex: int32(d.int())}
		for range d.count() {
			var batch codec.AckBatch
			batch.FirstOffset = int64(binary.LittleEndian.Uint64(d.fixed(8)))
			batch.LastOffset = int64(binary.LittleEndian.Uint64(d.fixed(8)))
			batch.Types = d.fixed(1)
			partition.Batches.Append(batch)
		}
		topic.Partitions.Append(partition)
		x.Acknowledged.Append(topic)
	}
	d.allHeld(x)
}
