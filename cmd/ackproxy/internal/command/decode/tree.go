package decode

import (
	"bytes"
	"encoding/hex"
	"strconv"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli"
	"github.com/ackproxy/ackproxy/codec"
)

// node is one field of a frame, with its children.
type node struct {
	codec.Field
	end      int // position after the last child
	children []*node
}

// childNamed returns nil if there is no such child.
func (n *node) childNamed(name string) *node {
	if n == nil {
		return nil
	}
	for _, p := range n.children {
		if p.Name == name {
			return p
		}
	}
	return nil
}

// intChild returns the value of the integer child with this name.
func (n *node) intChild(name string) (value int64, found bool) {
	if p := n.childNamed(name); p != nil {
		v, ok := p.Value.(int64)
		return v, ok
	}
	return 0, false
}

// treeBuilder builds a tree from the fields that it receives. It implements codec.Tracer.
type treeBuilder struct {
	root  node
	stack []*node
}

func (t *treeBuilder) currentParent() *node {
	if len(t.stack) == 0 {
		return &t.root
	}
	return t.stack[len(t.stack)-1]
}

func (t *treeBuilder) addChild(f codec.Field) *node {
	n := &node{Field: f, end: f.At + f.Len}
	top := t.currentParent()
	top.children = append(top.children, n)
	return n
}

// Field implements codec.Tracer.
func (t *treeBuilder) Field(f codec.Field) { t.addChild(f) }

// Open implements codec.Tracer.
func (t *treeBuilder) Open(f codec.Field) { t.stack = append(t.stack, t.addChild(f)) }

// Close implements codec.Tracer.
func (t *treeBuilder) Close(end int) {
	t.currentParent().end = end
	t.stack = t.stack[:len(t.stack)-1]
}

// jsonLine returns the frame as one line of JSON.
func (f *decodedFrame) jsonLine(payloads bool) []byte {
	var w jsonWriter
	w.payloads = payloads
	w.writeRaw(`{"offset":`, strconv.FormatInt(f.Offset, 10), `,"frame_bytes":`, strconv.Itoa(f.Bytes), `,"kind":`)
	w.writeQuoted(f.Kind.String())

	if f.Known {
		w.writeRaw(`,"api":`)
		if f.API == "" {
			w.writeRaw("null")
		} else {
			w.writeQuoted(f.API)
		}
		w.writeRaw(`,"api_key":`, strconv.Itoa(int(f.APIKey)), `,"api_version":`, strconv.Itoa(int(f.APIVersion)))
	} else {
		w.writeRaw(`,"api":null,"api_key":null,"api_version":null`)
	}

	for _, name := range []string{"header", "fields"} {
		w.writeRaw(`,"`, name, `":`)
		if n := f.tree.childNamed(name); n == nil || len(n.children) == 0 {
			w.writeRaw("null")
		} else {
			w.writeValue(n)
		}
	}

	w.writeRaw(`,"decode":`)
	w.writeQuoted(f.Outcome.String())
	w.writeProblem(f.Problem)

	if len(f.Trailing) > 0 {
		w.writeRaw(`,"trailing":"`, hex.EncodeToString(f.Trailing), `"`)
	}

	for _, m := range [][2]string{{"note", f.Note}, {"connection", f.Connection}, {"time", formatPacketTime(f.Time)}} {
		if m[1] != "" {
			w.writeRaw(`,"`, m[0], `":`)
			w.writeQuoted(m[1])
		}
	}

	w.writeRaw("}\n")
	return w.Bytes()
}

// jsonWriter writes JSON objects and keeps the order of their fields.
type jsonWriter struct {
	bytes.Buffer
	payloads bool
}

func (w *jsonWriter) writeRaw(parts ...string) {
	for _, p := range parts {
		w.WriteString(p)
	}
}

func (w *jsonWriter) writeQuoted(s string) {
	if cli.WriteJSON(&w.Buffer, s) == nil {
		w.Truncate(w.Len() - 1) // the newline
	}
}

func (w *jsonWriter) writeProblem(p *codec.Problem) {
	if p == nil {
		w.writeRaw(`,"error":null`)
		return
	}
	w.writeRaw(`,"error":{"reason":`)
	w.writeQuoted(p.Reason)
	w.writeRaw(`,"at":`, strconv.Itoa(p.At), `,"field":`)
	w.writeQuoted(p.Field)
	w.writeRaw("}")
}

// writeValue writes a field in the form of the message schemas.
func (w *jsonWriter) writeValue(n *node) {
	switch v := n.Value.(type) {
	case bool:
		w.writeRaw(strconv.FormatBool(v))
	case codec.UUID:
		w.writeQuoted(v.Text36())
	case []byte:
		w.writeBytesValue(n, v)
	case int64:
		if n.Type == codec.CompactArray {
			w.writeArray(n)
		} else {
			w.writeRaw(strconv.FormatInt(v, 10))
		}
	default:
		w.writeObject(n)
	}
}

func (w *jsonWriter) writeBytesValue(n *node, v []byte) {
	switch {
	case n.Type == codec.CompactInt8Array:
		w.writeRaw("[")
		for i, b := range v {
			if i > 0 {
				w.writeRaw(",")
			}
			w.writeRaw(strconv.Itoa(int(int8(b))))
		}
		w.writeRaw("]")
	case v == nil:
		w.writeRaw("null")
	case n.Type == codec.TaggedField, n.Type == codec.CompactNullableBytes && w.payloads:
		w.writeRaw(`"`, hex.EncodeToString(v), `"`)
	case n.Type == codec.CompactNullableBytes:
		w.writeRaw(`{"bytes":`, strconv.Itoa(len(v)), `}`)
	default:
		w.writeQuoted(string(v))
	}
}

func (w *jsonWriter) writeArray(n *node) {
	w.writeRaw("[")
	for i, p := range n.children {
		if i > 0 {
			w.writeRaw(",")
		}
		w.writeValue(p)
	}
	w.writeRaw("]")
}

// writeObject writes a struct. If a tag occurs twice, the last one counts, as in a broker.
func (w *jsonWriter) writeObject(n *node) {
	w.writeRaw("{")
	comma := ""
	tags := map[int64]*node{}
	var order []int64
	for _, p := range n.children {
		switch p.Type {
		case codec.TagSection, codec.TagHeader:
			continue
		case codec.TaggedField:
			if tags[p.Tag] == nil {
				order = append(order, p.Tag)
			}
			tags[p.Tag] = p
			continue
		}

		w.writeRaw(comma, `"`, p.Name, `":`)
		w.writeValue(p)
		comma = ","
	}

	if len(order) > 0 {
		w.writeRaw(comma, `"_tags":{`)
		for i, tag := range order {
			if i > 0 {
				w.writeRaw(",")
			}
			w.writeRaw(`"`, strconv.FormatInt(tag, 10), `":`)
			w.writeValue(tags[tag])
		}
		w.writeRaw("}")
	}

	w.writeRaw("}")
}
