package line

import (
	"bytes"
	"encoding/json"
	"time"

	"github.com/ackproxy/ackproxy/policy/audit/event"
	"github.com/ackproxy/ackproxy/policy/audit/internal/tally"
)

// maxMembers limits the size of a control event's fields, so that its line stays below MaxLine.
const maxMembers = 6 << 10

// Members collects the fields of the "control" object of a control event.
type Members struct{ encoded, omitted buffer }

// Add adds a field. If encoding/json cannot encode the value, or if it does not fit, its name is listed in "omitted".
func (m *Members) Add(name string, value any) {
	var encoded bytes.Buffer
	encoder := json.NewEncoder(&encoded)
	encoder.SetEscapeHTML(false)
	err := encoder.Encode(value)
	text := bytes.TrimSuffix(encoded.Bytes(), []byte("\n"))
	key := appendText(nil, name)
	if err == nil && m.encoded.len()+len(key)+len(text)+2 <= maxMembers {
		m.encoded.raw(",")
		m.encoded.bytes(key)
		m.encoded.raw(":")
		m.encoded.bytes(text)
	} else if m.omitted.len()+len(key) < maxText {
		m.omitted.element(key)
	}
}

// Bytes returns the fields in the form of record.Control.
func (m *Members) Bytes() []byte {
	if m.omitted.len() == 0 {
		return m.encoded.b
	}
	all := buffer{bytes.Clone(m.encoded.b)}
	all.raw(`,"omitted":[`)
	all.bytes(m.omitted.b)
	all.raw("]")
	return all.b
}

// OpenControl returns a control line whose "control" object is still open, so that a digest can complete it. The result
// is valid until the next call.
func (f *Formatter) OpenControl(kind string, at time.Time, members []byte, seq uint64) []byte {
	f.seq = seq
	f.out.truncate(0)
	f.beginControl(kind, at)
	f.out.bytes(members)
	return f.out.b
}

// beginControl starts an audit.control event, up to its kind.
func (f *Formatter) beginControl(kind string, at time.Time) {
	f.beginEvent(tally.Control, at, nil)
	f.beginLine(tally.Control, 1, 1)
	f.eventTime(at)
	f.out.bytes(f.proxy)
	f.out.text(`},"control":{"kind":`, kind)
}

func (f *Formatter) control() {
	c := &f.record.Control
	f.beginControl(c.Kind, c.At.Wall())
	f.out.bytes(c.Members)
	f.out.raw("}")
	f.endLine()
}

// gap writes what was lost and why.
func (f *Formatter) gap() {
	g := &f.record.Gap
	out := &f.out
	f.beginControl(event.KindGap, f.record.Control.At.Wall())
	out.text(`,"reason":`, g.Reason)
	if g.Sink != "" {
		out.text(`,"sink":`, g.Sink)
		out.uint(`,"first_seq":`, g.FirstSeq)
		out.uint(`,"last_seq":`, g.LastSeq)
	}
	out.raw(`,"lost":{`)
	start := out.len()
	for typ, n := range g.Counts {
		if n > 0 {
			out.comma(start)
			out.word("", tally.Type(typ).String())
			out.uint(":", n)
		}
	}
	out.time(`},"from":`, g.From, &f.events)
	out.time(`,"to":`, g.To, &f.events)
	out.raw(`,"groups":[`)
	start = out.len()
	for _, group := range g.Groups {
		out.comma(start)
		out.nullable("", group)
	}
	out.bool(`],"groups_truncated":`, g.MoreGroups)
	if g.Detail != "" {
		out.short(`,"detail":`, g.Detail)
	}
	out.raw("}")
	f.endLine()
}

// coverage writes that a connection, or the rest of one, was not read.
func (f *Formatter) coverage() {
	at := f.record.Exchange.At()
	if at.IsZero() {
		at = f.now()
	}
	f.beginEvent(tally.Control, at, f.record.Actor.Group)
	f.beginLine(tally.Control, 1, 1)
	f.eventTime(at)
	f.parties(&f.out, nil, "")
	f.out.textOrNull(`,"control":{"kind":"coverage","reason":`, f.record.Exchange.Note)
	if conn := f.record.Actor.Conn; conn != nil {
		f.out.text(`,"connection":`, conn.ID)
	}
	f.out.raw("}")
	f.endLine()
}
