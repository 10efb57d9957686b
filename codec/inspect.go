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

// Inspect decodes a whole frame, including its size prefix. It reports every field to tr, which may be nil. If the frame is bad, it stops at the first byte that cannot be read. The first fields are an int32 "Size" and the structs "header" and "fields". Inspect is slow, because it always makes a walk with diagnostics. A proxy should use the Decode functions.
func Inspect(frame []byte, q Query, tr Tracer) Inspection {
	i := Inspection{Kind: q.Kind, APIKey: q.APIKey, APIVersion: q.APIVersion, Header: RequestHeader{Version: -1}}
	bad := checkSize(frame, tr)
	if len(frame) < 4 {
		i.Outcome = Anomalous
		i.Problem = bad
		return i
	}
	i.inspectHeader(payload(frame), q, tr)
	if i.Outcome != Anomalous {
		i.inspectBody(payload(frame)[i.Body-4:], q, tr)
	}
	if bad != nil {
		i.Outcome = Anomalous
		i.Problem = bad
		i.Trailing = nil
	}
	return i
}

// checkSize returns what is wrong with the size prefix. Inspect reads the rest of the frame even then.
func checkSize(frame []byte, tr Tracer) *Problem {
	var size int32
	w := walker{in: frame, care: &care{tracer: tr}}
	w.int32("Size", &size)
	switch left := len(frame) - 4; {
	case w.stopped:
	case size < 0:
		w.fail("Size", 0, "size prefix mismatch: negative, %d", int(size))
	case int(size) != left:
		w.fail("Size", 0, "size prefix mismatch: %d, with %d bytes behind it", int(size), left)
	}
	return w.care.problem
}

func (i *Inspection) inspectHeader(payload []byte, q Query, tr Tracer) {
	if q.Kind == Request {
		i.Header.Version = requestHeaderVersion(payload, q.TxnKey)
		i.Header, i.Body, i.Outcome, i.Problem = i.Header.decodeCarefully(payload, tr)
		i.APIKey = i.Header.APIKey
		i.APIVersion = i.Header.APIVersion
	} else {
		h := ResponseHeader{Version: -1}
		if v, ok := ResponseHeaderVersion(q.APIKey, q.APIVersion); ok {
			h.Version = v
		} else if q.TxnKey > 0 && q.APIKey == q.TxnKey {
			h.Version = 1
		}
		h, i.Body, i.Outcome, i.Problem = h.decode(payload, tr)
		i.Header = RequestHeader{
			APIKey: q.APIKey, APIVersion: q.APIVersion, CorrelationID: h.CorrelationID, Tags: h.Tags, Version: h.Version,
		}
	}
	i.API = Name(i.APIKey)
	if i.Outcome == Anomalous {
		i.Body = 0
	}
}

// inspectBody reads the body after its header was read.
func (i *Inspection) inspectBody(body []byte, q Query, tr Tracer) {
	read := i.schema(body, q)
	if read == nil {
		i.Outcome = Opaque
		i.Problem = nil
		return
	}
	o, p, n := read(body, i.Body, i.APIVersion, tr)
	if o > i.Outcome {
		i.Outcome = o
	}
	if i.Problem == nil || o == Anomalous {
		i.Problem = p
	}
	if o != Anomalous && n < len(body) {
		i.Trailing = body[n:]
	}
}

// reader reads the body of one message with a diagnostic walk.
type reader func(body []byte, at int, version int16, tr Tracer) (Outcome, *Problem, int)

func readerOf[M message](body []byte, at int, version int16, tr Tracer) (Outcome, *Problem, int) {
	return decodeCarefully(new(M), body, at, version, tr)
}

// schema returns the reader for the body, or nil if this package does not decode the key and version. It may change the
// name of the API.
func (i *Inspection) schema(body []byte, q Query) reader {
	response := i.Kind == Response
	version := i.APIVersion
	pick := func(highest int16, forRequest, forResponse reader) reader {
		switch {
		case version < 0 || version > highest:
			return nil
		case response:
			return forResponse
		}
		return forRequest
	}
	switch {
	case i.APIKey == KeyShareFetch:
		return pick(maxShareFetch, readerOf[ShareFetchRequest], readerOf[ShareFetchResponse])
	case i.APIKey == KeyShareAcknowledge:
		return pick(maxShareAcknowledge, readerOf[ShareAcknowledgeRequest], readerOf[ShareAcknowledgeResponse])
	case q.TxnKey > 0 && i.APIKey == q.TxnKey && !i.isAddRaftVoter(body):
		i.API = nameTxnShareAcknowledge
		return pick(maxTxnShareAcknowledge, readerOf[TxnShareAcknowledgeRequest], readerOf[TxnShareAcknowledgeResponse])
	case i.APIKey == KeyAddRaftVoter:
		return pick(maxAddRaftVoter, readerOf[AddRaftVoterRequest], readerOf[AddRaftVoterResponse])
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
		o, _ := new(AddRaftVoterRequest).Decode(body, 0, i.APIVersion)
		return o == Exact
	}
	if o, _ := new(TxnShareAcknowledgeResponse).Decode(body, 0, i.APIVersion); o == Exact {
		return false
	}
	o, _ := new(AddRaftVoterResponse).Decode(body, 0, i.APIVersion)
	return o == Exact
}
