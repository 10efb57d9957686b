package codec

// AckTopic has the acknowledgements for one topic. It is the same in ShareAcknowledge, ShareFetch and
// TxnShareAcknowledge requests.
type AckTopic struct {
	TopicID    UUID
	Partitions Array[AckPartition]
	Tags       Tags
}

func (t *AckTopic) walkFields(w *walker) {
	w.walkUUID("TopicId", &t.TopicID)
	walkArray(w, "Partitions", &t.Partitions, &ackPartitionShape)
	w.walkTags(&t.Tags)
}

// AckPartition has the acknowledgements for one partition. In a ShareFetch it also adds the partition to the share
// session, with or without batches (KIP-932).
type AckPartition struct {
	PartitionIndex    int32
	PartitionMaxBytes int32 // ShareFetch v0 only; 0 means that nothing is fetched
	Batches           Array[AckBatch]
	Tags              Tags
}

func (p *AckPartition) walkFields(w *walker) {
	w.walkInt32("PartitionIndex", &p.PartitionIndex)
	if w.hasOptionalFields(hasMaxBytes) {
		w.walkInt32("PartitionMaxBytes", &p.PartitionMaxBytes)
	}
	walkArray(w, "AcknowledgementBatches", &p.Batches, &ackBatchShape)
	w.walkTags(&p.Tags)
}

// AckBatch acknowledges the offsets FirstOffset to LastOffset, including both. Clients may send any range, however
// large, so never expand one.
type AckBatch struct {
	FirstOffset, LastOffset int64
	Types                   []byte // an int8 for each offset, or a single one for the whole range
	Tags                    Tags
}

func (b *AckBatch) walkFields(w *walker) {
	w.walkInt64("FirstOffset", &b.FirstOffset)
	w.walkInt64("LastOffset", &b.LastOffset)
	w.walkInt8Array("AcknowledgeTypes", &b.Types)
	w.walkTags(&b.Tags)
}
