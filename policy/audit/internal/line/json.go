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
	// maxShort is the limit for texts from policies: names, reasons and errors.
	maxShort = 192
)

// plain marks the bytes that need no escaping in a JSON string.
var plain = func() (t [256]bool) {
	for c := 0x20; c < utf8.RuneSelf; c++ {
		t[c] = c != '"' && c != '\\'
	}
	return t
}()

// buffer builds JSON. Most methods take the prefix of the value, such as `,"first":`.
type buffer struct{ b []byte }

func (b *buffer) len() int          { return len(b.b) }
func (b *buffer) truncate(n int)    { b.b = b.b[:n] }
func (b *buffer) raw(json string)   { b.b = append(b.b, json...) }
func (b *buffer) bytes(json []byte) { b.b = append(b.b, json...) }

// comma separates the elements of a list that begins at start.
func (b *buffer) comma(start int) {
	if len(b.b) > start {
		b.b = append(b.b, ',')
	}
}

// word appends a text of our own, which needs no escaping.
func (b *buffer) word(before, s string) {
	b.raw(before)
	b.b = append(b.b, '"')
	b.raw(s)
	b.b = append(b.b, '"')
}

func (b *buffer) text(before, s string) {
	b.raw(before)
	b.b = appendText(b.b, s)
}

// short is writeString with the limit maxShort. It is for texts that may appear several times in a line.
func (b *buffer) short(before, s string) {
	b.raw(before)
	b.b = appendEscaped(b.b, s, maxShort)
}

func (b *buffer) null(before string) {
	b.raw(before)
	b.raw("null")
}

// textOrNull appends null for an empty text.
func (b *buffer) textOrNull(before, s string) {
	if s == "" {
		b.null(before)
	} else {
		b.text(before, s)
	}
}

// nullable appends null for nil, which is a null string in Kafka.
func (b *buffer) nullable(before string, s []byte) {
	if s == nil {
		b.null(before)
		return
	}
	b.raw(before)
	b.b = appendText(b.b, s)
}

func (b *buffer) bool(before string, v bool) {
	b.raw(before)
	b.b = strconv.AppendBool(b.b, v)
}

func (b *buffer) int(before string, v int64) { b.b = appendInt(append(b.b, before...), v) }

func (b *buffer) uint(before string, v uint64) { b.b = appendUint(append(b.b, before...), v) }

// offset appends a number. If a JSON number would lose digits, it appends a string.
func (b *buffer) offset(before string, v int64) { b.b = appendOffset(append(b.b, before...), v) }

// millis appends d in milliseconds with three decimals.
func (b *buffer) millis(before string, d time.Duration) {
	b.b = appendMillis(append(b.b, before...), d)
}

// memo keeps the text for the last value of something that rarely changes from line to line.
type memo[T comparable] struct {
	value T
	json  buffer
}

// text returns what format appends for a value. It is valid until the next call.
func (m *memo[T]) text(value T, format func(*buffer, T)) []byte {
	if m.json.len() == 0 || value != m.value {
		m.value = value
		m.json.truncate(0)
		format(&m.json, value)
	}
	return m.json.b
}

// calendar caches the text of the last second that it has formatted.
type calendar struct {
	second int64
	text   []byte // `"2026-01-15T09:21:07.`
}

// time appends t in RFC 3339 format, in UTC with microseconds.
func (b *buffer) time(before string, t time.Time, c *calendar) {
	if t.IsZero() {
		b.null(before)
		return
	}
	if second := t.Unix(); c.text == nil || second != c.second {
		c.second = second
		c.text = t.UTC().AppendFormat(c.text[:0], `"2006-01-02T15:04:05`)
	}
	b.raw(before)
	b.bytes(c.text)
	b.b = appendDecimals(b.b, uint64(t.Nanosecond()/1000), 1e6)
	b.raw(`Z"`)
}

// appendText appends s as a JSON string of at most maxText bytes.
func appendText[T ~string | ~[]byte](dst []byte, s T) []byte {
	if len(s) > maxText {
		return appendEscaped(dst, s, maxText)
	}
	for i := range len(s) {
		if !plain[s[i]] {
			return appendEscaped(dst, s, maxText)
		}
	}
	dst = append(dst, '"')
	dst = append(dst, s...)
	return append(dst, '"')
}

// appendEscaped appends s as a JSON string. Bytes that are not UTF-8 become U+FFFD. Control characters and the separators U+2028 and U+2029 are escaped, because some readers and terminals would interpret them. Text beyond maxBytes is cut, and the missing bytes are counted.
func appendEscaped[T ~string | ~[]byte](dst []byte, s T, most int) []byte {
	dst = append(dst, '"')
	start := len(dst)
	for i := 0; i < len(s); {
		if len(dst)-start >= most {
			dst = append(dst, "…(+"...)
			dst = strconv.AppendInt(dst, int64(len(s)-i), 10)
			dst = append(dst, " bytes)"...)
			break
		}
		if plain[s[i]] {
			dst = append(dst, s[i])
			i++
			continue
		}
		r, size := decodeRune(s, i)
		if r < 0xa0 || r == '\u2028' || r == '\u2029' {
			dst = appendEscape(dst, r)
		} else {
			dst = utf8.AppendRune(dst, r)
		}
		i += size
	}
	return append(dst, '"')
}

// decodeRune returns the rune at s[i] and its width. If there is no valid rune, it returns utf8.RuneError.
func decodeRune[T ~string | ~[]byte](s T, i int) (rune, int) {
	var b [utf8.UTFMax]byte
	n := copy(b[:], s[i:])
	return utf8.DecodeRune(b[:n])
}

func appendEscape(dst []byte, r rune) []byte {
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
