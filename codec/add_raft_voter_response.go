package codec

// AddRaftVoterResponse (key 80, v0 and v1; KIP-853) reports whether the voter was added.
type AddRaftVoterResponse struct {
	ThrottleTimeMs int32
	ErrorCode      int16
	ErrorMessage   []byte // nil: null
	Tags           Tags
}

// Decode reads the body of a response in the given version. at is the offset of the body in its frame; it is used only
// for Problem.At. r is empty unless the outcome is Exact or Tolerated. Strings, arrays and tags point into body.
//
//go:noinline
func (r *AddRaftVoterResponse) Decode(body []byte, at int, version int16) (Outcome, *Problem) {
	return decodeMessage(r, body, at, version, maxAddRaftVoter)
}

// Append appends the canonical encoding of the body to dst.
//
//go:noinline
func (r *AddRaftVoterResponse) Append(dst []byte, version int16) []byte {
	return encodeMessage(r, dst, version, maxAddRaftVoter)
}

func (r *AddRaftVoterResponse) walkFields(w *walker) {
	w.walkInt32("ThrottleTimeMs", &r.ThrottleTimeMs)
	w.walkInt16("ErrorCode", &r.ErrorCode)
	w.walkNullableString("ErrorMessage", &r.ErrorMessage)
	w.walkTags(&r.Tags)
}
