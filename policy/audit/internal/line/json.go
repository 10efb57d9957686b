package line

import (
	"strconv"
	"time"
	"unicode/utf8"
)

const (
	hexDigits = "0123456789abcdef"
	// maxText limits the length of a text in a line, in bytes after escaping. A line in which all texts have this
	// length is still shorter than MaxLine.
	maxText = 384
	// maxShortText is the limit for texts from policies: names, reasons and errors.
	maxShortText = 192
)

// needsNoEscape marks the bytes that need no escaping in a JSON string.
var needsNoEscape = func() (t [256]bool) {
	for c := 0x20; c < utf8.RuneSelf; c++ {
		t[c] = c != '"' && c != '\\'
	}
	return t
}()

// jsonBuffer builds JSON. Most methods take the prefix of the value, such as `,"first":`.
type jsonBuffer struct{ b []byte }

func (b *jsonBuffer) len() int                  { return len(b.b) }
func (b *jsonBuffer) truncate(n int)            { b.b = b.b[:n] }
func (b *jsonBuffer) writeRaw(json string)      { b.b = append(b.b, json...) }
func (b *jsonBuffer) writeRawBytes(json []byte) { b.b = append(b.b, json...) }

// writeCommaUnlessFirst separates the elements of a list that begins at start.
func (b *jsonBuffer) writeCommaUnlessFirst(start int) {
	if len(b.b) > start {
		b.b = append(b.b, ',')
	}
}

// writeUnescapedString appends a text of our own, which needs no escaping.
func (b *jsonBuffer) writeUnescapedString(prefix, s string) {
	b.writeRaw(prefix)
	b.b = append(b.b, '"')
	b.writeRaw(s)
	b.b = append(b.b, '"')
}

func (b *jsonBuffer) writeString(prefix, s string) {
	b.writeRaw(prefix)
	b.b = appendJSONString(b.b, s)
}

// writeShortString is writeString with the limit maxShortText. It is for texts that may appear several times in a line.
func (b *jsonBuffer) writeShortString(prefix, s string) {
	b.writeRaw(prefix)
	b.b = appendEscapedString(b.b, s, maxShortText)
}

func (b *jsonBuffer) writeNull(prefix string) {
	b.writeRaw(prefix)
	b.writeRaw("null")
}

// writeStringOrNull appends null for an empty text.
func (b *jsonBuffer) writeStringOrNull(prefix, s string) {
	if s == "" {
		b.writeNull(prefix)
	} else {
		b.writeString(prefix, s)
	}
}

// writeNullableString appends null for nil, which is a null string in Kafka.
func (b *jsonBuffer) writeNullableString(prefix string, s []byte) {
	if s == nil {
		b.writeNull(prefix)
		return
	}
	b.writeRaw(prefix)
	b.b = appendJSONString(b.b, s)
}

func (b *jsonBuffer) writeBool(prefix string, v bool) {
	b.writeRaw(prefix)
	b.b = strconv.AppendBool(b.b, v)
}

func (b *jsonBuffer) writeInt(prefix string, v int64) { b.b = appendInt(append(b.b, prefix...), v) }

func (b *jsonBuffer) writeUint(prefix string, v uint64) { b.b = appendUint(append(b.b, prefix...), v) }

// writeOffset appends a number. If a JSON number would lose digits, it appends a string.
func (b *jsonBuffer) writeOffset(prefix string, v int64) {
	b.b = appendOffset(append(b.b, prefix...), v)
}

// writeMillis appends d in milliseconds with three decimals.
func (b *jsonBuffer) writeMillis(prefix string, d time.Duration) {
	b.b = appendMillis(append(b.b, prefix...), d)
}

// memo keeps the text for the last value of something that rarely changes from line to line.
type memo[T comparable] struct {
	value T
	json  jsonBuffer
}

// getOrFormat returns what format appends for a value. It is valid until the next call.
func (m *memo[T]) getOrFormat(value T, format func(*jsonBuffer, T)) []byte {
	if m.json.len() == 0 || value != m.value {
		m.value = value
		m.json.truncate(0)
		format(&m.json, value)
	}
	return m.json.b
}

// secondCache caches the text of the last second that it has formatted.
type secondCache struct {
	second int64
	text   []byte // `"2026-01-15T09:21:07.`
}

// writeTime appends t in RFC 3339 format, in UTC with microseconds.
func (b *jsonBuffer) writeTime(prefix string, t time.Time, c *secondCache) {
	if t.IsZero() {
		b.writeNull(prefix)
		return
	}
	if second := t.Unix(); c.text == nil || second != c.second {
		c.second = second
		c.text = t.UTC().AppendFormat(c.text[:0], `"2006-01-02T15:04:05`)
	}

	b.writeRaw(prefix)
	b.writeRawBytes(c.text)
	b.b = appendDecimals(b.b, uint64(t.Nanosecond()/1000), 1e6)
	b.writeRaw(`Z"`)
}

// appendJSONString appends s as a JSON string of at most maxText bytes.
func appendJSONString[T ~string | ~[]byte](dst []byte, s T) []byte {
	if len(s) > maxText {
		return appendEscapedString(dst, s, maxText)
	}
	for i := range len(s) {
		if !needsNoEscape[s[i]] {
			return appendEscapedString(dst, s, maxText)
		}
	}
	dst = append(dst, '"')
	dst = append(dst, s...)
	return append(dst, '"')
}

// appendEscapedString appends s as a JSON string. Bytes that are not UTF-8 become U+FFFD. Control characters and the
// separators U+2028 and U+2029 are escaped, because some readers and terminals would interpret them. Text beyond
// maxBytes is cut, and the missing bytes are counted.
func appendEscapedString[T ~string | ~[]byte](dst []byte, s T, maxBytes int) []byte {
	dst = append(dst, '"')
	start := len(dst)
	for i := 0; i < len(s); {
		if len(dst)-start >= maxBytes {
			dst = append(dst, "…(+"...)
			dst = strconv.AppendInt(dst, int64(len(s)-i), 10)
			dst = append(dst, " bytes)"...)
			break
		}

		if needsNoEscape[s[i]] {
			dst = append(dst, s[i])
			i++
			continue
		}

		r, size := decodeRune(s, i)
		if r < 0xa0 || r == '\u2028' || r == '\u2029' {
			dst = appendEscapedRune(dst, r)
		} else {
			dst = utf8.AppendRune(dst, r)
		}
		i += size
	}

	return append(dst, '"')
}

// decodeRune returns the rune at s[i] and its width. If there is no valid rune, it returns utf8.RuneError.
func decodeRune[T ~string | ~[]byte](s T, i int) (decoded rune, widthBytes int) {
	var b [utf8.UTFMax]byte
	n := copy(b[:], s[i:])
	return utf8.DecodeRune(b[:n])
}

func appendEscapedRune(dst []byte, r rune) []byte {
	switch r {
	case '"', '\\':
		return append(dst, '\\', byte(r))
	case '\n':
		return append(dst, `\n`...)
	case '\r':
		return append(dst, `\r`...)
	case '\t':
		return append(dst, `\t`...)
	}
	return append(dst, '\\', 'u', hexDigits[r>>12&15], hexDigits[r>>8&15], hexDigits[r>>4&15], hexDigits[r&15])
}
