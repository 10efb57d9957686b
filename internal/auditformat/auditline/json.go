package auditline

import (
	"bytes"
	"iter"
	"math"
)

// The functions in this file read compact JSON. They take any bytes, and stop where these are no JSON.

// cutPrefix returns the text after a prefix, or all of it.
func cutPrefix(text []byte, prefix string) (rest []byte, ok bool) {
	if len(text) < len(prefix) || string(text[:len(prefix)]) != prefix {
		return text, false
	}
	return text[len(prefix):], true
}

// parseLeadingInt reads the number at the start of a text.
func parseLeadingInt(text []byte) (n int64, rest []byte, ok bool) {
	digits, negative := cutPrefix(text, "-")
	length := 0
	for ; length < len(digits) && '0' <= digits[length] && digits[length] <= '9'; length++ {
		digit := int64(digits[length] - '0')
		if n > (math.MaxInt64-digit)/10 {
			if negative {
				return math.MinInt64, text, true
			}
			return 0, text, false
		}
		n = n*10 + digit
	}

	if negative {
		n = -n
	}
	return n, digits[length:], length > 0
}

// indexOfClosingQuote returns the position of the quote that ends a string, or -1. The text begins after the opening
// quote.
func indexOfClosingQuote(text []byte) int {
	for from := 0; ; {
		next := bytes.IndexByte(text[from:], '"')
		if next < 0 {
			return -1
		}

		at := from + next
		backslashes := 0
		for backslashes < at && text[at-backslashes-1] == '\\' {
			backslashes++
		}

		if backslashes%2 == 0 {
			return at
		}
		from = at + 1
	}
}

// cutStringAfterPrefix reads a string whose opening quote is the end of a prefix. If there is none, it returns nil and
// the text.
func cutStringAfterPrefix(text []byte, prefix string) (content, rest []byte) {
	inside, ok := cutPrefix(text, prefix)
	if !ok {
		return nil, text
	}
	end := indexOfClosingQuote(inside)
	if end < 0 {
		return nil, text
	}
	return inside[:end], inside[end+1:]
}

// stripQuotes returns a value without its quotes, or nil if it is no string.
func stripQuotes(value []byte) []byte {
	if len(value) < 2 || value[0] != '"' {
		return nil
	}
	return value[1 : len(value)-1]
}

// findArrayOrObjectByKey finds the first array or object whose key ends with keyEnd, and returns the text from its
// bracket on, or nil. It searches for the bracket, which is much rarer than the bytes of a key.
func findArrayOrObjectByKey(text []byte, keyEnd string, bracket byte) []byte {
	for from := 0; ; {
		next := bytes.IndexByte(text[from:], bracket)
		if next < 0 {
			return nil
		}

		at := from + next
		// The closing quote of a key follows a letter. A quote in a client's text follows a backslash, or opens a
		// string.
		followsKeyEnd := at > len(keyEnd) && string(text[at-len(keyEnd):at]) == keyEnd
		if followsKeyEnd && 'a' <= text[at-3] && text[at-3] <= 'z' {
			return text[at:]
		}
		from = at + 1
	}
}

// jsonValueLength returns the length of the value at the start of a text, or -1.
func jsonValueLength(text []byte) int {
	depth := 0
	for i := 0; i < len(text); i++ {
		switch text[i] {
		case '"':
			end := indexOfClosingQuote(text[i+1:])
			if end < 0 {
				return -1
			}
			i += end + 1
		case '{', '[':
			depth++
		case '}', ']':
			if depth == 0 {
				return i
			}
			depth--
		case ',':
			if depth == 0 {
				return i
			}
		}
	}

	return -1
}

// objectFields returns the keys and values of the object at the start of a text.
func objectFields(object []byte) iter.Seq2[[]byte, []byte] {
	return func(yield func(key, value []byte) bool) {
		key, rest := cutStringAfterPrefix(object, `{"`)
		for key != nil && len(rest) > 0 {
			rest = rest[len(":"):]
			length := jsonValueLength(rest)
			if length < 0 || !yield(key, rest[:length]) {
				return
			}
			key, rest = cutStringAfterPrefix(rest[length:], `,"`)
		}
	}
}

// objectFieldValue returns a value of the object at the start of a text, or nil.
func objectFieldValue(object []byte, name string) []byte {
	for key, value := range objectFields(object) {
		if string(key) == name {
			return value
		}
	}
	return nil
}
