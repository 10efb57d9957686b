package audittopic

import "bytes"

// LineKind says whether a text is an audit line.
type LineKind int

// The kinds of text.
const (
	Current LineKind = iota // a line that this release reads
	Newer                   // a line of a later release
	Foreign                 // anything else
)

// maxLine is far above the length of any line that ackproxy writes.
const maxLine = 64 << 10

// Header is the start of an audit line.
type Header struct {
	ID      []byte
	Stream  []byte // the content of the JSON string
	Seq     uint64
	Control bool
}

// StreamID returns the id of the stream.
func (h Header) StreamID() string { return unquote(h.Stream) }

// ReadHeader reads the start of a text without a line end. It does not check the rest for valid JSON.
func ReadHeader(text []byte) (h Header, kind LineKind) {
	rest, ok := bytes.CutPrefix(text, []byte(`{"v":`))
	if ok && number(rest) > 1 {
		return h, Newer
	}
	if !ok || !bytes.HasPrefix(rest, []byte(`1,"type":"`)) || len(text) > maxLine || text[len(text)-1] != '}' || bytes.IndexByte(text, '\n') >= 0 {
		return h, Foreign
	}
	h.ID, rest = between(rest, `id":"`, `"`)
	h.Stream, rest = between(rest, `,"stream":{"id":"`, `","seq":`)
	seq := number(rest)
	if len(h.Stream) == 0 || seq <= 0 {
		return h, Foreign
	}
	h.Seq, h.Control = uint64(seq), bytes.HasPrefix(text, []byte(controlPrefix))
	return h, Current
}
