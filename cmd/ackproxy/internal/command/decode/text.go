package decode

import (
	"bufio"
	"cmp"
	"encoding/hex"
	"fmt"
	"strconv"
	"strings"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/internal/util/english"
	"github.com/ackproxy/ackproxy/policy/audit"
)

// textPrinter prints one frame as a tree: position, length, name, wire type, value and meaning.
type textPrinter struct {
	out            *bufio.Writer
	frame          *decodedFrame
	payloads       bool
	problemPrinted bool // whether the line for the problem is printed
}

func (t textPrinter) printFrame(number int) {
	o := t.frame
	api := ""
	if o.Known {
		api = " " + cmp.Or(o.API, "of an unknown API") + fmt.Sprintf(" v%d (key %d)", o.APIVersion, o.APIKey)
	}
	if number > 1 {
		fmt.Fprintln(t.out)
	}

	fmt.Fprintf(t.out, "#%d %s%s, %d bytes at %d: %s\n", number, o.Kind, api, o.Bytes, o.Offset, o.Outcome)
	if o.Connection != "" {
		fmt.Fprintf(t.out, "   %s %s\n", formatPacketTime(o.Time), o.Connection)
	}
	if o.tree != nil {
		for _, n := range o.tree.children {
			t.printNode(n, nil, 0)
		}
	}

	switch hidden := o.Bytes - max(o.Body, 4); {
	case o.Note != "":
		fmt.Fprintf(t.out, "   %s\n", o.Note)
	case o.Outcome != codec.Opaque || hidden <= 0:
	case o.APIKey == codec.KeySASLHandshake, o.APIKey == codec.KeySASLAuthenticate:
		fmt.Fprintf(t.out, "   0x%04x %5s body, never shown: SASL\n", o.Body, formatByteCount(hidden))
	default:
		fmt.Fprintf(t.out, "   0x%04x %5s body, not decoded for this API\n", o.Body, formatByteCount(hidden))
	}

	if n := len(o.Trailing); n > 0 {
		shown := hex.EncodeToString(o.Trailing[:min(n, 32)])
		if n > 32 {
			shown += "…"
		}
		fmt.Fprintf(t.out, "   0x%04x %5s trailing = %s, which a broker ignores\n",
			o.Bytes-n, formatByteCount(n), shown)
	}

	if o.Problem != nil && !t.problemPrinted {
		t.printProblem()
	}
}

func formatByteCount(n int) string { return strconv.Itoa(n) + "B" }

// printNode prints a field and its children. If the problem is in this field, its line follows.
func (t *textPrinter) printNode(n, parent *node, depth int) {
	if n.Type == codec.Struct && len(n.children) == 0 {
		return
	}

	size := ""
	if n.Len > 0 {
		size = formatByteCount(n.Len)
	}

	line := fmt.Sprintf("   0x%04x %5s %s%s", n.At, size, strings.Repeat("  ", depth), t.fieldNameAndType(n, parent))
	if v := t.formatValue(n); v != "" {
		line += " = " + v
	}
	if m := explainValue(n, parent, t.frame); m != "" {
		line += "  " + m
	}

	fmt.Fprintln(t.out, line)
	for _, p := range n.children {
		t.printNode(p, n, depth+1)
	}

	p := t.frame.Problem
	isLeaf := len(n.children) == 0 && n.Len > 0
	hasProblem := p != nil && isLeaf && p.At < n.At+n.Len
	if hasProblem && !t.problemPrinted && t.frame.Outcome == codec.Tolerated {
		t.printProblem()
	}
}

// fieldNameAndType returns the name and type of a field. An array element gets the name of its array and its index.
func (t *textPrinter) fieldNameAndType(n, parent *node) string {
	name := n.Name
	if name == "" && parent != nil {
		name = fmt.Sprintf("%s[%d]", parent.Name, n.Index)
	}

	switch n.Type {
	case codec.Struct:
		switch {
		case n.Depth > 0:
			return name
		case n.Name != "header":
			return "body"
		case t.frame.Header.Version < 0:
			return t.frame.Kind.String() + " header, version not known"
		}
		return fmt.Sprintf("%s header v%d", t.frame.Kind, t.frame.Header.Version)
	case codec.CompactInt8Array:
		return name + " []int8"
	case codec.CompactArray:
		return name + " []"
	case codec.TaggedField:
		return name + " tag " + strconv.FormatInt(n.Tag, 10)
	}

	return name + " " + n.Type.String()
}

// printProblem prints where decoding stopped, or what a broker tolerates.
func (t *textPrinter) printProblem() {
	o := t.frame
	what := "STOPS HERE"
	if o.Outcome == codec.Tolerated {
		what = "TOLERATED"
	}
	line := fmt.Sprintf(">> 0x%04x  %s at byte %d: %s", o.Problem.At, what, o.Problem.At, o.Problem.Reason)
	if o.Problem.Field != "" {
		line += " (" + o.Problem.Field + ")"
	}
	fmt.Fprintln(t.out, line)
	t.problemPrinted = true
}

func (t *textPrinter) formatValue(n *node) string {
	switch v := n.Value.(type) {
	case bool:
		return strconv.FormatBool(v)
	case codec.UUID:
		return v.Text36()
	case []byte:
		return t.formatBytes(n, v)
	case int64:
		switch n.Type {
		case codec.CompactArray:
			return countOrNone(v, "element")
		case codec.TagSection:
			return countOrNone(v, "field")
		case codec.TagHeader:
			return "tag " + strconv.FormatInt(v, 10)
		}
		return strconv.FormatInt(v, 10)
	}

	return ""
}

func countOrNone(n int64, noun string) string {
	if n == 0 {
		return "no " + noun + "s"
	}
	return english.Count(n, noun)
}

// shownTypes is the maximum number of acknowledgement types that are printed for one batch.
const shownTypes = 40

func (t *textPrinter) formatBytes(n *node, v []byte) string {
	switch {
	case n.Type == codec.CompactInt8Array:
		parts := make([]string, 0, min(len(v), shownTypes))
		for i, b := range v {
			if i == shownTypes {
				parts = append(parts, "…")
				break
			}
			parts = append(parts, fmt.Sprintf("%d %s", int8(b), audit.TypeName(int8(b))))
		}
		return "[" + strings.Join(parts, ", ") + "]"
	case v == nil:
		return "null"
	case n.Type == codec.TaggedField, n.Type == codec.CompactNullableBytes && t.payloads:
		return hex.EncodeToString(v)
	case n.Type == codec.CompactNullableBytes:
		return countOrNone(int64(len(v)), "byte")
	}

	return strconv.Quote(string(v))
}
