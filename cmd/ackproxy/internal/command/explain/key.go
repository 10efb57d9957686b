package explain

import (
	"bytes"
	"encoding/hex"
	"fmt"
	"strconv"
	"unicode"
	"unicode/utf8"
)

// maxKeyBytes is how much of a key is shown.
const maxKeyBytes = 256

// isText reports whether a user could have typed a key.
func isText(key []byte) bool {
	return utf8.Valid(key) && !bytes.ContainsFunc(key, func(r rune) bool {
		return unicode.IsControl(r) && !unicode.IsSpace(r)
	})
}

// shownKey is the key of a match, in forms that are safe for a terminal.
type shownKey struct {
	Text  *string `json:"key"`       // with escapes for what cannot be printed; null if the record has no key
	Hex   *string `json:"key_hex"`   // for --key-hex
	Bytes int     `json:"key_bytes"` // if it is above maxKeyBytes, the two forms have only the start

	binary bool
}

func newShownKey(key []byte) *shownKey {
	if key == nil {
		return &shownKey{}
	}
	start := key[:min(len(key), maxKeyBytes)]
	text := string(start)
	if !utf8.Valid(start) || bytes.ContainsFunc(start, func(r rune) bool { return !strconv.IsPrint(r) }) {
		quoted := strconv.Quote(text)
		text = quoted[1 : len(quoted)-1]
	}
	return &shownKey{Text: &text, Hex: new(hex.EncodeToString(start)), Bytes: len(key), binary: !isText(key)}
}

// String describes the key in a sentence about its record.
func (k *shownKey) String() string {
	switch {
	case k.Text == nil:
		return "no key"
	case k.Bytes > maxKeyBytes:
		return fmt.Sprintf(`a key of %d bytes that begins with "%s"`, k.Bytes, *k.Text)
	case k.binary:
		return fmt.Sprintf(`the key "%s" (hex %s)`, *k.Text, *k.Hex)
	}
	return `the key "` + *k.Text + `"`
}
