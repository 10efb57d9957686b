package codec

// ShareAcknowledgeResponse (key 79, v0 to v2; KIP-932) is the broker's response, with one error code for each
// partition.
type ShareAcknowledgeResponse struct {
	ThrottleTimeMs           int32
	ErrorCode                int16  // for the whole request
	ErrorMessage             []byte // nil: null
	AcquisitionLockTimeoutMs int32  // since v2
	Responses                Array[AckResultTopic]
	NodeEndpoints            Array[NodeEndpoint]
	Tags                     Tags
}

// Decode reads the body of a response in the given version. at is the offset of the body in its frame; it is used only
// for Problem.At. r is empty unless the outcome is Exact or Tolerated. Strings, arrays and tags point into body.
//
//go:noinline
func (r *ShareAcknowledgeResponse) Decode(body []byte, at int, version int16) (Outcome, *Problem) {
	return decodeMessage(r, body, at, version, maxShareAcknowledge)
}

// Append appends the canonical encoding of the body to dst.
//
//go:noinline
func (r *ShareAcknowledgeResponse) Append(dst []byte, version int16) []byte {
	return encodeMessage(r, dst, version, maxShareAcknowledge)
}

func (r *ShareAcknowledgeResponse) walkFields(w *walker) {
	w.walkInt32("ThrottleTimeMs", &r.ThrottleTimeMs)
	w.walkInt16("ErrorCode", &r.ErrorCode)
	w.walkNullableString("ErrorMessage", &r.ErrorMessage)
	if w.version >= 2 {
		w.walkInt32("AcquisitionLockTimeoutMs", &r.AcquisitionLockTimeoutMs)
	}
	walkArray(w, "Responses", &r.Responses, &ackResultTopicShape)
	walkArray(w, "NodeEndpoints", &r.NodeEndpoints, &nodeEndpointShape)
	w.walkTags(&r.Tags)
}

// AckResultTopic has the results for one topic. It is the same in ShareAcknowledge and TxnShareAcknowledge responses.
type AckResultTopic struct {
	TopicID    UUID
	Partitions Array[AckResult]
	Tags       Tags
}

func (t *AckResultTopic) walkFields(w *walker) {
	w.walkUUID("TopicId", &t.TopicID)
	walkArray(w, "Partitions", &t.Partitions, &ackResultShape)
	w.walkTags(&t.Tags)
}

// AckResult is the result for the acknowledgements of one partition. The broker has accepted all of them or none.
type AckResult struct {
	PartitionIndex int32
	ErrorCode      int16
	ErrorMessage   []byte // nil: null
	// in TxnShareAcknowledge a tagged field, which is left out if it has its default value
	CurrentLeader LeaderIDAndEpoch
	Tags          Tags
}

// NewAckResult returns a result for a response from the proxy itself. It names no leader.
func NewAckResult(partition int32, code int16) AckResult {
	return AckResult{PartitionIndex: partition, ErrorCode: code, CurrentLeader: NoLeader()}
}

func (r *AckResult) walkFields(w *walker) {
	w.walkInt32("PartitionIndex", &r.PartitionIndex)
	w.walkInt16("ErrorCode", &r.ErrorCode)
	w.walkNullableString("ErrorMessage", &r.ErrorMessage)
	if w.hasOptionalFields(leaderTagged) {
		r.walkTagsWithLeader(w)
		return
	}
	r.CurrentLeader.walkFields(w)
	w.walkTags(&r.Tags)
}

func (r *AckResult) walkTagsWithLeader(w *walker) {
	if !w.appending {
		r.CurrentLeader = NoLeader()
	}
	w.walkTagsWithKnownField(&r.Tags, !r.CurrentLeader.isNoLeader(), func() {
		at := w.pos
		r.CurrentLeader.walkFields(w)
		w.reportRedundantDefaultTag("CurrentLeader", at, r.CurrentLeader.isNoLeader())
	})
}
