package record

import (
	"encoding/binary"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/policy"
)

// tagPlainExchange begins a shorter form of KindExchange, which release 0.4.0 wrote for small, regular requests. It has
// ranges in place of batches, and nothing about the frame. It is only read.
const tagPlainExchange = 50

// readLegacyPlainRequest decodes the fields of that form that follow the delivery limit. Each range becomes a batch.
func (d *Decoder) readLegacyPlainRequest(exchange *Exchange) {
	*exchange = Exchange{}
	exchange.Carrier = policy.Carrier(d.readByte())
	exchange.APIKey = int16(d.readVarint())
	exchange.APIVersion = int16(d.readVarint())
	exchange.CorrelationID = int32(d.readVarint())
	exchange.SessionEpoch = int32(d.readVarint())
	exchange.Received = d.readTime()

	for range d.readLength() {
		topic := codec.AckTopic{TopicID: d.readUUID()}
		partition := codec.AckPartition{PartitionIndex: int32(d.readVarint())}
		for range d.readLength() {
			var batch codec.AckBatch
			batch.FirstOffset = int64(binary.LittleEndian.Uint64(d.readFixedOrZeros(8)))
			batch.LastOffset = int64(binary.LittleEndian.Uint64(d.readFixedOrZeros(8)))
			batch.Types = d.readFixedOrZeros(1)
			partition.Batches.Append(batch)
		}
		topic.Partitions.Append(partition)
		exchange.Acknowledged.Append(topic)
	}

	d.readAllHeldDeliveries(exchange)
}
