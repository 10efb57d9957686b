package codec

// ShareFetchResponse (key 78, v0 to v2; KIP-932) has the records, and the results of the acknowledgements in its
// request.
type ShareFetchResponse struct {
	ThrottleTimeMs           int32
	ErrorCode                int16  // for the whole request
	ErrorMessage             []byte // nil: null
	AcquisitionLockTimeoutMs int32  // since v1
	Responses                Array[FetchResultTopic]
	NodeEndpoints            Array[NodeEndpoint]
	Tags                     Tags
}

// Decode reads the body of a response in the given version. at is the offset of the body in its frame; it is used only
// for Problem.At. r is empty unless the outcome is Exact or Tolerated. Strings, arrays and tags point into body.
//
//go:noinline
func (r *ShareFetchResponse) Decode(body []byte, at int, version int16) (Outcome, *Problem) {
	return decodeMessage(r, body, at, version, maxShareFetch)
}

// Append appends the canonical encoding of the body to dst.
//
//go:noinline
func (r *ShareFetchResponse) Append(dst []byte, version int16) []byte {
	return encodeMessage(r, dst, version, maxShareFetch)
}

func (r *ShareFetchResponse) walkFields(w *walker) {
	w.walkInt32("ThrottleTimeMs", &r.ThrottleTimeMs)
	w.walkInt16("ErrorCode", &r.ErrorCode)
	w.walkNullableString("ErrorMessage", &r.ErrorMessage)
	if w.version >= 1 {
		w.walkInt32("AcquisitionLockTimeoutMs", &r.AcquisitionLockTimeoutMs)
	}
	walkArray(w, "Responses", &r.Responses, &fetchResultTopicShape)
	walkArray(w, "NodeEndpoints", &r.NodeEndpoints, &nodeEndpointShape)
	w.walkTags(&r.Tags)
}

// FetchResultTopic has the results for one topic.
type FetchResultTopic struct {
	TopicID    UUID
	Partitions Array[FetchResult]
	Tags       Tags
}

func (t *FetchResultTopic) walkFields(w *walker) {
	w.walkUUID("TopicId", &t.TopicID)
	walkArray(w, "Partitions", &t.Partitions, &fetchResultShape)
	w.walkTags(&t.Tags)
}

// FetchResult has the records of one partition, and the result of its acknowledgements.
type FetchResult struct {
	PartitionIndex          int32
	ErrorCode               int16  // for the fetch
	ErrorMessage            []byte // nil: null
	AcknowledgeErrorCode    int16
	AcknowledgeErrorMessage []byte // nil: null
	CurrentLeader           LeaderIDAndEpoch
	Records                 []byte // whole record batches, which may contain more offsets than were acquired; nil: null
	AcquiredRecords         Array[AcquiredRecord]
	Tags                    Tags
}

// NewFetchResult returns a result for a response from the proxy itself. It has no records, only the result of the
// acknowledgements.
func NewFetchResult(partition int32, acknowledgeCode int16) FetchResult {
	return FetchResult{
		PartitionIndex:       partition,
		AcknowledgeErrorCode: acknowledgeCode,
		CurrentLeader:        NoLeader(),
		Records:              []byte{},
	}
}

func (r *FetchResult) walkFields(w *walker) {
	w.walkInt32("PartitionIndex", &r.PartitionIndex)
	w.walkInt16("ErrorCode", &r.ErrorCode)
	w.walkNullableString("ErrorMessage", &r.ErrorMessage)
	w.walkInt16("AcknowledgeErrorCode", &r.AcknowledgeErrorCode)
	w.walkNullableString("AcknowledgeErrorMessage", &r.AcknowledgeErrorMessage)
	r.CurrentLeader.walkFields(w)
	w.walkNullableBytes("Records", &r.Records)
	walkArray(w, "AcquiredRecords", &r.AcquiredRecords, &acquiredRecordShape)
	w.walkTags(&r.Tags)
}

// AcquiredRecord is a range of offsets that are now locked for the member. FirstOffset may be greater than LastOffset.
type AcquiredRecord struct {
	FirstOffset, LastOffset int64
	DeliveryCount           int16
	Tags                    Tags
}

func (r *AcquiredRecord) walkFields(w *walker) {
	w.walkInt64("FirstOffset", &r.FirstOffset)
	w.walkInt64("LastOffset", &r.LastOffset)
	w.walkInt16("DeliveryCount", &r.DeliveryCount)
	w.walkTags(&r.Tags)
}
