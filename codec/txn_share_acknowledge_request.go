package codec

const maxTxnShareAcknowledge = 0

// TxnShareAcknowledgeRequest (v0, with a configured key; proposed in KIP-1289) acknowledges records as part of a
// transaction. It has no share session epoch, and does not affect the session.
type TxnShareAcknowledgeRequest struct {
	TransactionalID []byte // nil: null
	GroupID         []byte
	ProducerID      int64
	ProducerEpoch   int16
	MemberID        []byte
	MemberEpoch     int32
	Topics          Array[AckTopic]
	Tags            Tags
}

// Decode reads the body of a request in the given version. at is the offset of the body in its frame; it is used only
// for Problem.At. r is empty unless the outcome is Exact or Tolerated. Strings, arrays and tags point into body.
//
//go:noinline
func (r *TxnShareAcknowledgeRequest) Decode(body []byte, at int, version int16) (Outcome, *Problem) {
	return decodeMessage(r, body, at, version, maxTxnShareAcknowledge)
}

// Append appends the canonical encoding of the body to dst.
//
//go:noinline
func (r *TxnShareAcknowledgeRequest) Append(dst []byte, version int16) []byte {
	return encodeMessage(r, dst, version, maxTxnShareAcknowledge)
}

func (r *TxnShareAcknowledgeRequest) walkFields(w *walker) {
	w.walkNullableString("TransactionalId", &r.TransactionalID)
	w.walkString("GroupId", &r.GroupID)
	w.walkInt64("ProducerId", &r.ProducerID)
	w.walkInt16("ProducerEpoch", &r.ProducerEpoch)
	w.walkString("MemberId", &r.MemberID)
	w.walkInt32("MemberEpoch", &r.MemberEpoch)
	walkArray(w, "Topics", &r.Topics, &ackTopicShape)
	w.walkTags(&r.Tags)
}
