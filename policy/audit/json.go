package audit

import (
	"strconv"
	"time"
	"unicode/utf8"
)

const (
	hexDigits = "0123456789abcdef"
	// maxText limits the length of a text in a line, in bytes after escaping. A line in which all texts have this
	// length is still shorter than maxLine.
	maxText = 384
	// maxShort is the limit for texts from policies: names, reasons and errors.
	maxShort = 192
	// exact is the largest integer that every JSON reader reads exactly.
	exact = 1 << 53
)

// plain marks the bytes that need no escaping in a JSON string.
var plain = func() (t [256]bool) {
	for c := 0x20; c < utf8.RuneSelf; c++ {
		t[c] = c != '"' && c != '\\'
	}
	return t
}()

// appendText appends s as a JSON string. Bytes that are not UTF-8 become U+FFFD. Control characters and the separators
// U+2028 and U+2029 are escaped, because some readers and terminals would interpret them. Text beyond maxText is cut,
// and the missing bytes are counted.
func appendText[T ~string | ~[]byte](dst []byte, s T) []byte {
	dst = append(dst, '"')
	if len(s) <= maxText {
		i := 0
		for i < len(s) && plain[s[i]] {
			i++
		}
		if i == len(s) { // nearly always the case
			dst = append(dst, s...)
			return append(dst, '"')
		}
	}
	return appendOdd(dst, s, maxText)
}

// appendShort is appendText with the limit maxShort. It is for texts that may appear several times in a line.
func appendShort(dst []byte, s string) []byte { return appendOdd(append(dst, '"'), s, maxShort) }

// appendOdd handles texts that are long or need escaping. It cuts the text at most bytes.
func appendOdd[T ~string | ~[]byte](dst []byte, s T, most int) []byte {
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
			dst = appendEscaped(dst, r)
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
	return utf8.DecodeRune(b[:copy(b[:], s[i:])])
}

func appendEscaped(dst []byte, r rune) []byte {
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

// appendTextOrNull appends null for an empty text.
func appendTextOrNull[T ~string | ~[]byte](dst []byte, s T) []byte {
	if len(s) == 0 {
		return append(dst, "null"...)
	}
	return appendText(dst, s)
}

// appendBytes appends null for nil, which is a null string in Kafka.
func appendBytes(dst, s []byte) []byte {
	if s == nil {
		return append(dst, "null"...)
	}
	return appendText(dst, s)
}

// appendOffset appends a number. If a JSON number would lose digits, it appends a string.
func appendOffset(dst []byte, v int64) []byte {
	if v >= -exact && v <= exact {
		return strconv.AppendInt(dst, v, 10)
	}
	dst = append(dst, '"')
	dst = strconv.AppendInt(dst, v, 10)
	return append(dst, '"')
}

// appendMillis appends d in milliseconds with three decimals.
func appendMillis(dst []byte, d time.Duration) []byte {
	us := max(d.Microseconds(), 0)
	dst = strconv.AppendInt(dst, us/1000, 10)
	return append(dst, '.', byte('0'+us/100%10), byte('0'+us/10%10), byte('0'+us%10))
}

// stamper appends times in RFC 3339 format, in UTC with microseconds. It caches the text for the last second.
type stamper struct {
	second int64
	text   []byte // `"2026-01-15T09:21:07.`
}

func (s *stamper) append(dst []byte, t time.Time) []byte {
	if t.IsZero() {
		return append(dst, "null"...)
	}
	if sec := t.Unix(); s.text == nil || sec != s.second {
		s.second = sec
		s.text = t.UTC().AppendFormat(s.text[:0], `"2006-01-02T15:04:05.`)
	}
	dst = append(dst, s.text...)
	us := uint32(t.Nanosecond()) / 1000
	return append(dst, byte('0'+us/1e5), byte('0'+us/1e4%10), byte('0'+us/1e3%10), byte('0'+us/100%10), byte('0'+us/10%10), byte('0'+us%10), 'Z', '"')
}
