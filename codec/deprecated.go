package codec

// DecodeResponseHeader reads a header of the given version from a response frame, or from the start of one. body is
// the offset of the body. The outcome is about the header only.
//
// Deprecated: Use [Inspect], which reads the header and the body.
func DecodeResponseHeader(frame []byte, version int8) (h ResponseHeader, body int, outcome Outcome, problem *Problem) {
	return ResponseHeader{Version: version}.decodeWithDiagnostics(framePayload(frame), nil)
}
