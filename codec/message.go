package codec

// message is a type that can be decoded and encoded.
type message interface {
	ShareFetchRequest | ShareFetchResponse | ShareAcknowledgeRequest | ShareAcknowledgeResponse | AddRaftVoterRequest |
		AddRaftVoterResponse | TxnShareAcknowledgeRequest | TxnShareAcknowledgeResponse
}

// readOrWriteMessage is readOrWriteElements for messages.
func readOrWriteMessage(w *walker, messagePtr any) {
	switch m := messagePtr.(type) {
	case *ShareFetchRequest:
		m.walkFields(w)
	case *ShareFetchResponse:
		m.walkFields(w)
	case *ShareAcknowledgeRequest:
		m.walkFields(w)
	case *ShareAcknowledgeResponse:
		m.walkFields(w)
	case *AddRaftVoterRequest:
		m.walkFields(w)
	case *AddRaftVoterResponse:
		m.walkFields(w)
	case *TxnShareAcknowledgeRequest:
		m.walkFields(w)
	case *TxnShareAcknowledgeResponse:
		m.walkFields(w)
	default:
		panic("codec: a message without a case in readOrWriteMessage")
	}
}

// The Decode and Append methods must not be inlined. Otherwise the compiler would move every message to the heap when
// another package calls them. It knows that the methods do not keep m, but it does not know that about this generic
// function.

// decodeMessage reads a body that begins at bodyOffset of its frame. It first makes a fast, strict walk. If that fails,
// it makes a diagnostic walk to find out why. m is empty unless the outcome is Exact or Tolerated.
func decodeMessage[M message](m *M, body []byte, bodyOffset int, version, maxVersion int16) (Outcome, *Problem) {
	*m = *new(M) // needed because a walk does not touch fields that the version lacks
	if version < 0 || version > maxVersion {
		return Opaque, nil
	}
	w := walker{fast: body, in: body, version: version, strict: true}
	readOrWriteMessage(&w, m)
	if !w.stopped && w.pos == len(body) {
		return Exact, nil
	}
	outcome, problem, _ := decodeWithDiagnostics(m, body, bodyOffset, version, nil)
	return outcome, problem
}

// decodeWithDiagnostics decodes a body, locates its first problem, and returns how many bytes the message took.
func decodeWithDiagnostics[M message](
	m *M,
	body []byte,
	bodyOffset int,
	version int16,
	tracer Tracer,
) (decodeOutcome Outcome, firstProblem *Problem, bytesRead int) {
	*m = *new(M)
	w := walker{in: body, version: version, diag: &diagnostics{frameOffset: bodyOffset, tracer: tracer}}
	w.openField(Field{Name: "fields", Type: Struct})
	readOrWriteMessage(&w, m)
	w.closeField()

	if left := len(body) - w.pos; left > 0 {
		w.reportTolerated("", w.pos, "bytes left after the body: %d", left)
	}
	if w.diag.outcome == Anomalous {
		*m = *new(M)
	}
	return w.diag.outcome, w.diag.problem, w.pos
}

// encodeMessage appends the canonical encoding of a message. It panics if the version does not exist.
func encodeMessage[M message](m *M, dst []byte, version, maxVersion int16) []byte {
	if version < 0 || version > maxVersion {
		panic("codec: Append of a version that does not exist")
	}
	w := walker{appending: true, out: dst, version: version}
	readOrWriteMessage(&w, m)
	return w.out
}
