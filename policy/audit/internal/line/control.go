package line

import (
	"bytes"
	"encoding/json"
	"time"

	"github.com/ackproxy/ackproxy/policy/audit/event"
	"github.com/ackproxy/ackproxy/policy/audit/internal/tally"
)

// maxControlFieldsBytes limits the size of a control event's fields, so that its line stays below MaxLine.
const maxControlFieldsBytes = 6 << 10

// ControlFields collects the fields of the "control" object of a control event.
type ControlFields struct{ encoded, omitted jsonBuffer }

// Add adds a field. If encoding/json cannot encode the value, or if it does not fit, its name is listed in "omitted".
func (f *ControlFields) Add(name string, value any) {
	var encoded bytes.Buffer
	encoder := json.NewEncoder(&encoded)
	encoder.SetEscapeHTML(false)

	err := encoder.Encode(value)
	text := bytes.TrimSuffix(encoded.Bytes(), []byte("\n"))
	key := appendJSONString(nil, name)
	if err == nil && f.encoded.len()+len(key)+len(text)+2 <= maxControlFieldsBytes {
		f.encoded.writeRaw(",")
		f.encoded.writeRawBytes(key)
		f.encoded.writeRaw(":")
		f.encoded.writeRawBytes(text)
	} else if f.omitted.len()+len(key) < maxText {
		f.omitted.writeListElement(key)
	}
}

// Bytes returns the fields in the form of record.Control.
func (f *ControlFields) Bytes() []byte {
	if f.omitted.len() == 0 {
		return f.encoded.b
	}
	all := jsonBuffer{bytes.Clone(f.encoded.b)}
	all.writeRaw(`,"omitted":[`)
	all.writeRawBytes(f.omitted.b)
	all.writeRaw("]")
	return all.b
}

// OpenControl returns a control event whose "control" object is still open, so that a digest can complete it. The
// result is valid until the next call.
func (f *Formatter) OpenControl(kind string, at time.Time, fields []byte, seq uint64) []byte {
	f.seq = seq
	f.out.truncate(0)
	f.beginControlEvent(kind, at)
	f.out.writeRawBytes(fields)
	return f.out.b
}

// beginControlEvent starts an audit.control event, up to its kind.
func (f *Formatter) beginControlEvent(kind string, at time.Time) {
	f.beginEvent(tally.Control, at, nil)
	f.beginLine(tally.Control, 1, 1)
	f.writeEventTime(at)
	f.out.writeRawBytes(f.proxy)
	f.out.writeString(`},"control":{"kind":`, kind)
}

func (f *Formatter) writeControlEvent() {
	c := &f.record.Control
	f.beginControlEvent(c.Kind, c.At.Wall())
	f.out.writeRawBytes(c.Fields)
	f.out.writeRaw("}")
	f.endLine()
}

// writeGapEvent writes what was lost and why.
func (f *Formatter) writeGapEvent() {
	g := &f.record.Gap
	out := &f.out
	f.beginControlEvent(event.KindGap, f.record.Control.At.Wall())
	out.writeString(`,"reason":`, g.Reason)

	if g.Sink != "" {
		out.writeString(`,"sink":`, g.Sink)
		out.writeUint(`,"first_seq":`, g.FirstSeq)
		out.writeUint(`,"last_seq":`, g.LastSeq)
	}

	out.writeRaw(`,"lost":{`)
	start := out.len()
	for typ, n := range g.Counts {
		if n > 0 {
			out.writeCommaUnlessFirst(start)
			out.writeUnescapedString("", tally.Type(typ).String())
			out.writeUint(":", n)
		}
	}

	out.writeTime(`},"from":`, g.From, &f.eventTimes)
	out.writeTime(`,"to":`, g.To, &f.eventTimes)
	out.writeRaw(`,"groups":[`)

	start = out.len()
	for _, group := range g.Groups {
		out.writeCommaUnlessFirst(start)
		out.writeNullableString("", group)
	}

	out.writeBool(`],"groups_truncated":`, g.MoreGroups)
	if g.Detail != "" {
		out.writeShortString(`,"detail":`, g.Detail)
	}

	out.writeRaw("}")
	f.endLine()
}

// writeUnreadConnectionEvent writes that a connection, or the rest of one, was not read.
func (f *Formatter) writeUnreadConnectionEvent() {
	at := f.record.Exchange.At()
	if at.IsZero() {
		at = f.now()
	}

	f.beginEvent(tally.Control, at, f.record.Actor.Group)
	f.beginLine(tally.Control, 1, 1)
	f.writeEventTime(at)
	f.writeProxyActorTarget(&f.out, nil, "")
	f.out.writeStringOrNull(`,"control":{"kind":"coverage","reason":`, f.record.Exchange.Note)

	if conn := f.record.Actor.Conn; conn != nil {
		f.out.writeString(`,"connection":`, conn.ID)
	}

	f.out.writeRaw("}")
	f.endLine()
}
