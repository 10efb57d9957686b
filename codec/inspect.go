package codec

// Kind says whether a frame is a request or a response.
type Kind uint8

// The kinds of frame.
const (
	Request Kind = iota
	Response
)

// String returns "request" or "response".
func (k Kind) String() string {
	if k == Response {
		return "response"
	}
	return "request"
}

// Query is what is known about a frame before Inspect reads it.
type Query struct {
	Kind       Kind
	APIKey     int16 // for a response: key and version of its request; a request has its own
	APIVersion int16
	TxnKey     int16 // the configured key of TxnShareAcknowledge; 0: none
}

// Inspection is the result of Inspect.
type Inspection struct {
	Kind       Kind
	API        string // such as "ShareAcknowledge"; empty if the key is not known
	APIKey     int16
	APIVersion int16
	Header     RequestHeader // for a response, only the fields that it has are set
	Body       int           // offset of the body; 0 if the header could not be read
	Trailing   []byte        // bytes after the body, which a broker ignores
	Outcome    Outcome       // for the header and the body together
	Problem    *Problem
}

// Inspect decodes a whole frame, including its size prefix. It reports every field to tr, which may be nil. If the
// frame is bad, it stops at the first byte that cannot be read. The first fields are an int32 "Size" and the structs
// "header" and "fields". Inspect is slow, because it always makes a walk with diagnostics. A proxy should use the
// Decode functions.
func Inspect(frame []byte, q Query, tracer Tracer) Inspection {
	result := Inspection{Kind: q.Kind, APIKey: q.APIKey, APIVersion: q.APIVersion, Header: RequestHeader{Version: -1}}
	sizeProblem := checkSizePrefix(frame, tracer)
	if len(frame) < 4 {
		result.Outcome = Anomalous
		result.Problem = sizeProblem
		return result
	}

	result.inspectHeader(framePayload(frame), q, tracer)
	if result.Outcome != Anomalous {
		result.inspectBody(framePayload(frame)[result.Body-4:], q, tracer)
	}
	if sizeProblem != nil {
		result.Outcome = Anomalous
		result.Problem = sizeProblem
		result.Trailing = nil
	}
	return result
}

// checkSizePrefix returns what is wrong with the size prefix. Inspect reads the rest of the frame even then.
func checkSizePrefix(frame []byte, tracer Tracer) *Problem {
	var size int32
	w := walker{in: frame, diag: &diagnostics{tracer: tracer}}
	w.walkInt32("Size", &size)
	switch left := len(frame) - 4; {
	case w.stopped:
	case size < 0:
		w.failAsAnomalous("Size", 0, "size prefix mismatch: negative, %d", int(size))
	case int(size) != left:
		w.failAsAnomalous("Size", 0, "size prefix mismatch: %d, with %d bytes behind it", int(size), left)
	}
	return w.diag.problem
}

func (i *Inspection) inspectHeader(payload []byte, q Query, tracer Tracer) {
	if q.Kind == Request {
		i.Header.Version = requestHeaderVersion(payload, q.TxnKey)
		i.Header, i.Body, i.Outcome, i.Problem = i.Header.decodeWithDiagnostics(payload, tracer)
		i.APIKey = i.Header.APIKey
		i.APIVersion = i.Header.APIVersion
	} else {
		h := ResponseHeader{Version: -1}
		if v, ok := ResponseHeaderVersion(q.APIKey, q.APIVersion); ok {
			h.Version = v
		} else if q.TxnKey > 0 && q.APIKey == q.TxnKey {
			h.Version = 1
		}

		h, i.Body, i.Outcome, i.Problem = h.decodeWithDiagnostics(payload, tracer)
		i.Header = RequestHeader{
			APIKey:        q.APIKey,
			APIVersion:    q.APIVersion,
			CorrelationID: h.CorrelationID,
			Tags:          h.Tags,
			Version:       h.Version,
		}
	}

	i.API = Name(i.APIKey)
	if i.Outcome == Anomalous {
		i.Body = 0
	}
}

// inspectBody reads the body after its header was read.
func (i *Inspection) inspectBody(body []byte, q Query, tracer Tracer) {
	read := i.selectBodyReader(body, q)
	if read == nil {
		i.Outcome = Opaque
		i.Problem = nil
		return
	}

	outcome, problem, n := read(body, i.Body, i.APIVersion, tracer)
	if outcome > i.Outcome {
		i.Outcome = outcome
	}
	if i.Problem == nil || outcome == Anomalous {
		i.Problem = problem
	}
	if outcome != Anomalous && n < len(body) {
		i.Trailing = body[n:]
	}
}

// bodyReader reads the body of one message with a diagnostic walk.
type bodyReader func(body []byte, at int, version int16, tr Tracer) (Outcome, *Problem, int)

func readBodyAs[M message](
	body []byte,
	bodyOffset int,
	version int16,
	tracer Tracer,
) (decodeOutcome Outcome, firstProblem *Problem, bytesRead int) {
	return decodeWithDiagnostics(new(M), body, bodyOffset, version, tracer)
}

// selectBodyReader returns the reader for the body, or nil if this package does not decode the key and version. It may
// change the name of the API.
func (i *Inspection) selectBodyReader(body []byte, q Query) bodyReader {
	response := i.Kind == Response
	version := i.APIVersion
	pick := func(maxVersion int16, forRequest, forResponse bodyReader) bodyReader {
		switch {
		case version < 0 || version > maxVersion:
			return nil
		case response:
			return forResponse
		}
		return forRequest
	}

	switch {
	case i.APIKey == KeyShareFetch:
		return pick(maxShareFetch, readBodyAs[ShareFetchRequest], readBodyAs[ShareFetchResponse])
	case i.APIKey == KeyShareAcknowledge:
		return pick(maxShareAcknowledge, readBodyAs[ShareAcknowledgeRequest], readBodyAs[ShareAcknowledgeResponse])
	case q.TxnKey > 0 && i.APIKey == q.TxnKey && !i.isAddRaftVoter(body):
		i.API = nameTxnShareAcknowledge
		return pick(maxTxnShareAcknowledge, readBodyAs[TxnShareAcknowledgeRequest],
			readBodyAs[TxnShareAcknowledgeResponse])
	case i.APIKey == KeyAddRaftVoter:
		return pick(maxAddRaftVoter, readBodyAs[AddRaftVoterRequest], readBodyAs[AddRaftVoterResponse])
	}

	return nil
}

// isAddRaftVoter decides between the two meanings of key 80, if TxnShareAcknowledge is configured to use it. A request
// is an AddRaftVoter if it can be read exactly as one, or if only AddRaftVoter has its version. A response is first
// tried as TxnShareAcknowledge. Only one kind of response fits both: a TxnShareAcknowledge without topics is the same
// as an AddRaftVoter with an empty message, which Kafka never sends.
func (i *Inspection) isAddRaftVoter(body []byte) bool {
	if i.APIKey != KeyAddRaftVoter || i.APIVersion > maxTxnShareAcknowledge {
		return i.APIKey == KeyAddRaftVoter
	}
	if i.Kind == Request {
		outcome, _ := new(AddRaftVoterRequest).Decode(body, 0, i.APIVersion)
		return outcome == Exact
	}
	if outcome, _ := new(TxnShareAcknowledgeResponse).Decode(body, 0, i.APIVersion); outcome == Exact {
		return false
	}

	outcome, _ := new(AddRaftVoterResponse).Decode(body, 0, i.APIVersion)
	return outcome == Exact
}
