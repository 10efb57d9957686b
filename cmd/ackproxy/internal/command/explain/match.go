package explain

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"unicode/utf16"
	"unicode/utf8"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli"
)

// searchFlags names the flags that start a search, for messages.
const searchFlags = "--key, --key-hex, --contains, --trace or --header"

// condition is one thing that a record must have.
type condition func(*kgo.Record) bool

func meetsAll(conditions []condition, r *kgo.Record) bool {
	return !slices.ContainsFunc(conditions, func(met condition) bool { return !met(r) })
}

// parseConditions returns what the flags ask for, or nil if the record is named by its offset.
func (s *search) parseConditions(cmd *cobra.Command) (all []condition, err error) {
	if cmd.Flags().Changed("key") {
		all = append(all, hasKey([]byte(s.key.text)))
	}

	if cmd.Flags().Changed("key-hex") {
		digits := strings.NewReplacer("0x", "", " ", "", ":", "").Replace(strings.ToLower(s.keyHex.text))
		key, err := hex.DecodeString(digits)
		if err != nil {
			return nil, cli.UsageErrorf("--key-hex: write two hex digits for each byte, as in 0000000000001267")
		}
		all = append(all, hasKey(key))
	}

	for _, text := range s.contains {
		if text == "" {
			return nil, cli.UsageErrorf("--contains: the text is empty")
		}
		all = append(all, containsText(text))
	}

	if cmd.Flags().Changed("trace") {
		id, ok := parseTraceID(s.trace.text)
		if !ok {
			return nil, cli.UsageErrorf(
				"--trace: write the 16 or 32 hex digits of a trace id, or a whole traceparent or b3")
		}
		all = append(all, hasHeader(id.matchesHeader))
	}

	for _, header := range s.headers {
		name, value, ok := strings.Cut(header, "=")
		if !ok || name == "" {
			return nil, cli.UsageErrorf("--header: write NAME=VALUE")
		}
		all = append(all, hasHeader(func(h kgo.RecordHeader) bool { return h.Key == name && string(h.Value) == value }))
	}

	for _, flag := range []string{"since", "max"} {
		if all == nil && cmd.Flags().Changed(flag) {
			return nil, cli.UsageErrorf("--%s needs %s", flag, searchFlags)
		}
	}
	return all, nil
}

func hasKey(key []byte) condition {
	return func(r *kgo.Record) bool { return r.Key != nil && bytes.Equal(r.Key, key) }
}

func hasHeader(matches func(kgo.RecordHeader) bool) condition {
	return func(r *kgo.Record) bool { return slices.ContainsFunc(r.Headers, matches) }
}

// containsText looks for a text in the key, the value and the headers. If the text is a number, it also finds a key
// that is this number in binary.
func containsText(text string) condition {
	forms := jsonEscapedVariants(text)
	in := func(b []byte) bool {
		return slices.ContainsFunc(forms, func(form []byte) bool { return bytes.Contains(b, form) })
	}
	number, err := strconv.ParseInt(text, 10, 64)
	isNumber := err == nil
	inHeader := hasHeader(func(h kgo.RecordHeader) bool { return strings.Contains(h.Key, text) || in(h.Value) })
	return func(r *kgo.Record) bool {
		if isNumber && isBinaryNumber(r.Key, number) {
			return true
		}
		return in(r.Key) || in(r.Value) || inHeader(r)
	}
}

// jsonEscapedVariants returns a text as it is, and as those writers of JSON have it that escape all but ASCII.
func jsonEscapedVariants(text string) [][]byte {
	forms := [][]byte{[]byte(text)}
	for _, escape := range []string{`\u%04x`, `\u%04X`} {
		var form []byte
		for _, unit := range utf16.Encode([]rune(text)) {
			if unit < utf8.RuneSelf {
				form = append(form, byte(unit))
			} else {
				form = fmt.Appendf(form, escape, unit)
			}
		}
		forms = append(forms, form)
	}

	return slices.CompactFunc(forms, bytes.Equal)
}

// registryPrefix is the length of what a schema registry's serializer writes first: a zero, and the id of the schema.
const registryPrefix = 5

// isBinaryNumber reports whether a key is a number as Kafka's serializers write a long or an int, or as Avro writes it
// behind a registry's prefix.
func isBinaryNumber(key []byte, number int64) bool {
	if len(key) == 8 && int64(binary.BigEndian.Uint64(key)) == number {
		return true
	}
	if len(key) == 4 && int64(int32(binary.BigEndian.Uint32(key))) == number {
		return true
	}
	// A small long begins with zeros, too. But no schema has the id 0.
	if len(key) <= registryPrefix || key[0] != 0 || binary.BigEndian.Uint32(key[1:]) == 0 {
		return false
	}
	return bytes.Equal(key[registryPrefix:], binary.AppendVarint(nil, number))
}
