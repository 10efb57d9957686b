// Package filestest saves a text as editors and shells do, for the tests of readers.
package filestest

import (
	"encoding/binary"
	"strings"
	"unicode/utf16"
)

// Forms returns a text in several encodings and with both line ends, by the name of the form.
func Forms(text string) map[string][]byte {
	crlf := strings.ReplaceAll(text, "\n", "\r\n")
	return map[string][]byte{
		"plain":              []byte(text),
		"CRLF":               []byte(crlf),
		"byte order mark":    []byte("\ufeff" + text),
		"UTF-16LE with CRLF": encodeUTF16(binary.LittleEndian, "\ufeff"+crlf),
		"UTF-16BE":           encodeUTF16(binary.BigEndian, "\ufeff"+text),
	}
}

// RefusedForms returns a text in the encodings that readers must refuse, by the name of the form.
func RefusedForms(text string) map[string][]byte {
	return map[string][]byte{
		"UTF-16LE without mark": encodeUTF16(binary.LittleEndian, text),
		"UTF-16BE without mark": encodeUTF16(binary.BigEndian, text),
		"UTF-32LE":              encodeUTF32(binary.LittleEndian, "\ufeff"+text),
		"UTF-32BE":              encodeUTF32(binary.BigEndian, "\ufeff"+text),
		"UTF-16 after UTF-8":    append([]byte(text), encodeUTF16(binary.LittleEndian, "\ufeff"+text)...),
	}
}

func encodeUTF32(order binary.AppendByteOrder, text string) (out []byte) {
	for _, r := range text {
		out = order.AppendUint32(out, uint32(r))
	}
	return out
}

func encodeUTF16(order binary.AppendByteOrder, text string) (out []byte) {
	for _, unit := range utf16.Encode([]rune(text)) {
		out = order.AppendUint16(out, unit)
	}
	return out
}
