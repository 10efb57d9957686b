package codec

const maxShareAcknowledge = 2

// ShareAcknowledgeRequest (key 79, v0 to v2; KIP-932, with renewal in v2 by KIP-1222) acknowledges records without
// fetching.
type ShareAcknowledgeRequest struct {
	GroupID           []byte // nil: null
	MemberID          []byte // nil: null
	ShareSessionEpoch int32  // -1 closes the share session
	IsRenewAck        bool   // since v2
	Topics            Array[AckTopic]
	Tags              Tags
}

// Decode reads the body of a request in the given version. at is the offset of the body in its frame; it is used only
// for Problem.At. r is empty unless the outcome is Exact or Tolerated. Strings, arrays and tags point into body.
//
//go:noinline
func (r *ShareAcknowledgeRequest) Decode(body []byte, at int, version int16) (Outcome, *Problem) {
	return decodeMessage(r, body, at, version, maxShareAcknowledge)
}

// Append appends the canonical encoding of the body to dst.
//
//go:noinline
func (r *ShareAcknowledgeRequest) Append(dst []byte, version int16) []byte {
	return encodeMessage(r, dst, version, maxShareAcknowledge)
}

func (r *ShareAcknowledgeRequest) walkFields(w *walker) {
	w.walkNullableString("GroupId", &r.GroupID)
	w.walkNullableString("MemberId", &r.MemberID)
	w.walkInt32("ShareSessionEpoch", &r.ShareSessionEpoch)
	if w.version >= 2 {
		w.walkBool("IsRenewAck", &r.IsRenewAck)
	}
	walkArray(w, "Topics", &r.Topics, &ackTopicShape)
	w.walkTags(&r.Tags)
}
