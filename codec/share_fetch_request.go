package codec

const maxShareFetch = 2

// ShareFetchRequest (key 78, v0 to v2; KIP-932) fetches records. It also carries most acknowledgements.
type ShareFetchRequest struct {
	GroupID             []byte // nil: null
	MemberID            []byte // nil: null
	ShareSessionEpoch   int32  // 0 opens a share session, -1 closes it
	MaxWaitMs           int32
	MinBytes            int32
	MaxBytes            int32
	MaxRecords          int32 // since v1
	BatchSize           int32 // since v1
	ShareAcquireMode    int8  // since v2: 0 batch-optimized, 1 record-limit (KIP-1206)
	IsRenewAck          bool  // since v2 (KIP-1222)
	Topics              Array[AckTopic]
	ForgottenTopicsData Array[ForgottenTopic]
	Tags                Tags
}

// Decode reads the body of a request in the given version. at is the offset of the body in its frame; it is used only
// for Problem.At. r is empty unless the outcome is Exact or Tolerated. Strings, arrays and tags point into body.
//
//go:noinline
func (r *ShareFetchRequest) Decode(body []byte, at int, version int16) (Outcome, *Problem) {
	return decodeMessage(r, body, at, version, maxShareFetch)
}

// Append appends the canonical encoding of the body to dst.
//
//go:noinline
func (r *ShareFetchRequest) Append(dst []byte, version int16) []byte {
	return encodeMessage(r, dst, version, maxShareFetch)
}

func (r *ShareFetchRequest) walkFields(w *walker) {
	w.walkNullableString("GroupId", &r.GroupID)
	w.walkNullableString("MemberId", &r.MemberID)
	w.walkInt32("ShareSessionEpoch", &r.ShareSessionEpoch)
	w.walkInt32("MaxWaitMs", &r.MaxWaitMs)
	w.walkInt32("MinBytes", &r.MinBytes)
	w.walkInt32("MaxBytes", &r.MaxBytes)

	if w.version >= 1 {
		w.walkInt32("MaxRecords", &r.MaxRecords)
		w.walkInt32("BatchSize", &r.BatchSize)
	} else {
		w.layout |= hasMaxBytes
	}
	if w.version >= 2 {
		w.walkInt8("ShareAcquireMode", &r.ShareAcquireMode)
		w.walkBool("IsRenewAck", &r.IsRenewAck)
	}

	walkArray(w, "Topics", &r.Topics, &ackTopicShape)
	walkArray(w, "ForgottenTopicsData", &r.ForgottenTopicsData, &forgottenTopicShape)
	w.walkTags(&r.Tags)
}

// ForgottenTopic lists partitions to remove from the share session.
type ForgottenTopic struct {
	TopicID    UUID
	Partitions Array[int32]
	Tags       Tags
}

func (t *ForgottenTopic) walkFields(w *walker) {
	w.walkUUID("TopicId", &t.TopicID)
	walkArray(w, "Partitions", &t.Partitions, &int32Shape)
	w.walkTags(&t.Tags)
}
