package codec

import "encoding/binary"

// RequestHeader is the header of a request.
type RequestHeader struct {
	APIKey, APIVersion int16
	CorrelationID      int32
	ClientID           []byte // nil: null; since version 1
	Tags               Tags   // since version 2
	// version of the header itself, 1 or 2; -1 if the key is not known, and then the fields after CorrelationID are not
	// known either
	Version int8
}

// DecodeRequestHeader reads the header of a request. frame may be only the start of the frame. body is the offset of
// the body. The outcome concerns only the header. txnKey is the key of TxnShareAcknowledge, or 0. If the key of the
// request is neither Known nor txnKey, the format of its header is not known. Then the outcome is Opaque, body is 12,
// and only the key, the version and the correlation id are set.
func DecodeRequestHeader(frame []byte, txnKey int16) (h RequestHeader, body int, outcome Outcome, problem *Problem) {
	payload := framePayload(frame)
	h.Version = requestHeaderVersion(payload, txnKey)
	w := walker{fast: payload, in: payload, strict: true}
	h.walkFields(&w)
	if w.stopped {
		return h.decodeWithDiagnostics(payload, nil)
	}
	return h, 4 + w.pos, h.opaqueIfUnknownKey(Exact), nil
}

func (h RequestHeader) decodeWithDiagnostics(
	payload []byte,
	tracer Tracer,
) (header RequestHeader, bodyOffset int, decodeOutcome Outcome, firstProblem *Problem) {
	h = RequestHeader{Version: h.Version}
	w := walkHeaderWithDiagnostics(payload, tracer, h.walkFields)
	return h, 4 + w.pos, h.opaqueIfUnknownKey(w.diag.outcome), w.diag.problem
}

func (h *RequestHeader) opaqueIfUnknownKey(outcome Outcome) Outcome {
	if h.Version < 0 && outcome == Exact {
		return Opaque
	}
	return outcome
}

// walkHeaderWithDiagnostics reads a header, and returns the walker with its position and any problem.
func walkHeaderWithDiagnostics(payload []byte, tracer Tracer, walk func(*walker)) *walker {
	w := &walker{in: payload, diag: &diagnostics{frameOffset: 4, tracer: tracer}}
	w.openField(Field{Name: "header", Type: Struct})
	walk(w)
	w.closeField()
	return w
}

// requestHeaderVersion returns -1 for unknown keys.
func requestHeaderVersion(payload []byte, txnKey int16) int8 {
	if len(payload) < 4 {
		return 1
	}

	key := int16(binary.BigEndian.Uint16(payload))
	version := int16(binary.BigEndian.Uint16(payload[2:]))
	if v, ok := RequestHeaderVersion(key, version); ok {
		return v
	}
	if key == txnKey && !Known(key) {
		return 2
	}
	return -1
}

// Append appends the header, without a size prefix.
func (h *RequestHeader) Append(dst []byte) []byte {
	w := walker{appending: true, out: dst}
	h.walkFields(&w)
	return w.out
}

func (h *RequestHeader) walkFields(w *walker) {
	w.walkInt16("RequestApiKey", &h.APIKey)
	w.walkInt16("RequestApiVersion", &h.APIVersion)
	w.walkInt32("CorrelationId", &h.CorrelationID)
	if h.Version >= 1 {
		w.walkLegacyNullableString("ClientId", &h.ClientID)
	}
	if h.Version >= 2 {
		w.walkTags(&h.Tags)
	}
}

// ResponseHeader is the header of a response.
type ResponseHeader struct {
	CorrelationID int32
	Tags          Tags // since version 1
	Version       int8 // version of the header itself; ResponseHeaderVersion returns it for the request
}

// decodeWithDiagnostics reads a header of version h.Version. It also returns the offset of the body.
func (h ResponseHeader) decodeWithDiagnostics(
	payload []byte,
	tracer Tracer,
) (header ResponseHeader, bodyOffset int, decodeOutcome Outcome, firstProblem *Problem) {
	h = ResponseHeader{Version: h.Version}
	w := walkHeaderWithDiagnostics(payload, tracer, h.walkFields)
	return h, 4 + w.pos, w.diag.outcome, w.diag.problem
}

// Append appends the header, without a size prefix.
func (h *ResponseHeader) Append(dst []byte) []byte {
	w := walker{appending: true, out: dst}
	h.walkFields(&w)
	return w.out
}

func (h *ResponseHeader) walkFields(w *walker) {
	w.walkInt32("CorrelationId", &h.CorrelationID)
	if h.Version >= 1 {
		w.walkTags(&h.Tags)
	}
}

// framePayload returns the bytes after the size prefix, as far as the prefix says that they belong to the frame.
func framePayload(frame []byte) []byte {
	if len(frame) < 4 {
		return nil
	}
	size := int32(binary.BigEndian.Uint32(frame))
	return frame[4 : 4+min(max(int(size), 0), len(frame)-4)]
}

// SetSize writes the size prefix of a whole frame.
func SetSize(frame []byte) { binary.BigEndian.PutUint32(frame, uint32(len(frame)-4)) }
