package codec

// TxnShareAcknowledgeResponse (v0, with a configured key; proposed in KIP-1289) is the response to a
// TxnShareAcknowledgeRequest. It has the fields of a ShareAcknowledgeResponse, except that ErrorMessage and
// AcquisitionLockTimeoutMs are not sent.
//
// The drafts do not number the tagged fields yet. This package uses 0 for NodeEndpoints, and 0 for the CurrentLeader of
// a partition. Tagged fields may come in any order. If one is repeated, the last one counts, as in Kafka's Java code.
// If one has its default value, the outcome is Tolerated, and Append leaves it out. If its content does not fill its
// size, the outcome is Anomalous, because readers disagree on where the next field begins.
type TxnShareAcknowledgeResponse ShareAcknowledgeResponse

// Decode reads the body of a response in the given version. at is the offset of the body in its frame; it is used only
// for Problem.At. r is empty unless the outcome is Exact or Tolerated. Strings, arrays and tags point into body.
//
//go:noinline
func (r *TxnShareAcknowledgeResponse) Decode(body []byte, at int, version int16) (Outcome, *Problem) {
	return decodeMessage(r, body, at, version, maxTxnShareAcknowledge)
}

// Append appends the canonical encoding of the body to dst.
//
//go:noinline
func (r *TxnShareAcknowledgeResponse) Append(dst []byte, version int16) []byte {
	return encodeMessage(r, dst, version, maxTxnShareAcknowledge)
}

func (r *TxnShareAcknowledgeResponse) walkFields(w *walker) {
	w.layout |= leaderTagged
	w.walkInt32("ThrottleTimeMs", &r.ThrottleTimeMs)
	w.walkInt16("ErrorCode", &r.ErrorCode)
	walkArray(w, "Responses", &r.Responses, &ackResultTopicShape)

	if !w.appending {
		r.NodeEndpoints = Array[NodeEndpoint]{}
	}

	w.walkTagsWithKnownField(&r.Tags, r.NodeEndpoints.Len() > 0, func() {
		at := w.pos
		walkArray(w, "NodeEndpoints", &r.NodeEndpoints, &nodeEndpointShape)
		w.reportRedundantDefaultTag("NodeEndpoints", at, r.NodeEndpoints.Len() == 0)
	})
}
