package codec

// message is a type that can be decoded and encoded.
type message interface {
	ShareFetchRequest | ShareFetchResponse | ShareAcknowledgeRequest | ShareAcknowledgeResponse | AddRaftVoterRequest |
		AddRaftVoterResponse | TxnShareAcknowledgeRequest | TxnShareAcknowledgeResponse
}

// walkMessage is walkAll for messages.
func walkMessage(w *walker, m any) {
	switch m := m.(type) {
	case *ShareFetchRequest:
		m.walk(w)
	case *ShareFetchResponse:
		m.walk(w)
	case *ShareAcknowledgeRequest:
		m.walk(w)
	case *ShareAcknowledgeResponse:
		m.walk(w)
	case *AddRaftVoterRequest:
		m.walk(w)
	case *AddRaftVoterResponse:
		m.walk(w)
	case *TxnShareAcknowledgeRequest:
		m.walk(w)
	case *TxnShareAcknowledgeResponse:
		m.walk(w)
	default:
		panic("codec: a message without a case in walkMessage")
	}
}

// The Decode and Append methods must not be inlined. Otherwise the compiler would move every message to the heap when
// another package calls them. It knows that the methods do not keep m, but it does not know that about this generic
// function.

// decode reads a body that begins at bodyOffset of its frame. It first makes a fast, strict walk. If that fails, it makes a diagnostic walk to find out why. m is empty unless the outcome is Exact or Tolerated.
func decode[M message](m *M, body []byte, at int, version, highest int16) (Outcome, *Problem) {
	*m = *new(M) // needed because a walk does not touch fields that the version lacks
	if version < 0 || version > highest {
		return Opaque, nil
	}
	w := walker{fast: body, in: body, version: version, strict: true}
	walkMessage(&w, m)
	if !w.stopped && w.pos == len(body) {
		return Exact, nil
	}
	o, p, _ := decodeCarefully(m, body, at, version, nil)
	return o, p
}

// decodeWithDiagnostics decodes a body, locates its first problem, and returns how many bytes the message took.
func decodeCarefully[M message](m *M, body []byte, at int, version int16, tr Tracer) (Outcome, *Problem, int) {
	*m = *new(M)
	w := walker{in: body, version: version, care: &care{at: at, tracer: tr}}
	w.openField(Field{Name: "fields", Type: Struct})
	walkMessage(&w, m)
	w.closeField()
	if left := len(body) - w.pos; left > 0 {
		w.tolerate("", w.pos, "bytes left after the body: %d", left)
	}
	if w.care.outcome == Anomalous {
		*m = *new(M)
	}
	return w.care.outcome, w.care.problem, w.pos
}

// encode appends the canonical encoding of a message. It panics if the version does not exist.
func encode[M message](m *M, dst []byte, version, highest int16) []byte {
	if version < 0 || version > highest {
		panic("codec: Append of a version that does not exist")
	}
	w := walker{appending: true, out: dst, version: version}
	walkMessage(&w, m)
	return w.out
}
