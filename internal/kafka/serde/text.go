package serde

import (
	"bytes"
	"encoding/binary"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"strconv"
	"unicode/utf16"
	"unicode/utf8"
)

const byteOrderMark = "\ufeff"

// lenientJSON accepts what the parsers of most consumers accept: repeated names, and half of a surrogate pair.
var lenientJSON = json.JoinOptions(jsontext.AllowDuplicateNames(true), jsontext.AllowInvalidUTF8(true))

func trimBOM(data []byte) []byte {
	return bytes.TrimPrefix(data, []byte(byteOrderMark))
}

// isText reports whether data is UTF-8 without unusual control characters.
func isText(data []byte) bool {
	const ones, highBits = 0x0101010101010101, 0x8080808080808080

	// A search spends its time here, so this looks at 16 bytes at once.
	var allBits uint64
	rest := data
	for ; len(rest) >= 16; rest = rest[16:] {
		a := binary.LittleEndian.Uint64(rest)
		b := binary.LittleEndian.Uint64(rest[8:])
		allBits |= a | b

		belowSpace := ((a-' '*ones)&^a | (b-' '*ones)&^b) & highBits
		if belowSpace != 0 && hasUnusualControl(rest[:16]) {
			return false
		}
	}

	if hasUnusualControl(rest) {
		return false
	}
	if allBits&highBits == 0 {
		return utf8.Valid(rest)
	}
	return utf8.Valid(data)
}

func hasUnusualControl(data []byte) bool {
	const usual uint32 = 1<<'\a' | 1<<'\t' | 1<<'\n' | 1<<'\f' | 1<<'\r' | 1<<'\x1b'
	for _, c := range data {
		if c < ' ' && usual&(1<<c) == 0 {
			return true
		}
	}
	return false
}

func beginsLikeJSON(text []byte) bool {
	text = bytes.TrimLeft(text, jsonSpace)
	return len(text) > 0 && (text[0] == '{' || text[0] == '[' || text[0] == '"')
}

func isPlainJSON(text []byte) bool {
	return beginsLikeJSON(text) && !isTooDeep(text) && jsontext.Value(text).IsValid(lenientJSON)
}

// isTooDeep reports whether the brackets outside of strings nest more than MaxDepth levels.
func isTooDeep(text []byte) bool {
	if bytes.Count(text, []byte("{"))+bytes.Count(text, []byte("[")) <= MaxDepth {
		return false
	}

	depth := 0
	inString := false
	for i := 0; i < len(text) && depth <= MaxDepth; i++ {
		switch c := text[i]; {
		case c == '"':
			inString = !inString
		case c == '\\':
			i++
		case inString:
		case c == '{' || c == '[':
			depth++
		case c == '}' || c == ']':
			depth--
		}
	}
	return depth > MaxDepth
}

// indexNeedlessEscape returns the index of the first \u or \/, or -1.
func indexNeedlessEscape(text []byte) int {
	for at := 0; at < len(text); at += 2 {
		distance := bytes.IndexByte(text[at:], '\\')
		at += distance
		if distance < 0 || at+1 == len(text) {
			break
		}
		if next := text[at+1]; next == 'u' || next == '/' {
			return at
		}
	}
	return -1
}

// unescapeJSON replaces the escapes in valid JSON by their characters, wherever JSON allows that.
func unescapeJSON(text []byte) []byte {
	at := indexNeedlessEscape(text)
	if at < 0 {
		return text
	}

	out := make([]byte, 0, len(text))
	for ; at >= 0; at = indexNeedlessEscape(text) {
		out = append(out, text[:at]...)
		text = text[at:]

		char, size := decodeEscape(text)
		switch {
		case char == '"' || char == '\\':
			out = append(out, '\\', byte(char))
		case char < ' ' || utf16.IsSurrogate(char):
			out = append(out, text[:size]...)
		default:
			out = utf8.AppendRune(out, char)
		}
		text = text[size:]
	}
	return append(out, text...)
}

// decodeEscape decodes the valid \u or \/ with which text begins.
func decodeEscape(text []byte) (char rune, size int) {
	const unitSize = len(`\u0000`)
	parseUnit := func(escape []byte) rune {
		unit, _ := strconv.ParseUint(string(escape[2:unitSize]), 16, 16)
		return rune(unit)
	}

	if text[1] == '/' {
		return '/', 2
	}

	char = parseUnit(text)
	if next := text[unitSize:]; utf16.IsSurrogate(char) && bytes.HasPrefix(next, []byte(`\u`)) {
		if pair := utf16.DecodeRune(char, parseUnit(next)); pair != utf8.RuneError {
			return pair, 2 * unitSize
		}
	}
	return char, unitSize
}
