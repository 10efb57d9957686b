package decode

import (
	"bytes"
	"encoding/hex"
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"
)

var (
	errNotHex = errors.New("the text is not hex")

	// hexMarks separate bytes, as in 00:1c, \x00\x1c and 0x00, 0x1c.
	hexMarks = strings.NewReplacer("0x", " ", "0X", " ", `\x`, " ", ":", " ", ",", " ", "-", " ", `"`, " ", `\`, " ")
	// sourceCode matches what stands around the bytes of an array in C or Go.
	sourceCode = regexp.MustCompile(`/\*.*?\*/|(?m)^.*\{|\};?|(?m)^unsigned int .*`)
	firstRow   = regexp.MustCompile(`^(?:0x)?(0{4,})(:?[ \t]+)([0-9a-fA-F]+)`)
	laterRow   = regexp.MustCompile(`^(?:([0-9a-f]{3}0) {2,}[0-9a-f]{2} |(?:0x)?([0-9a-f]{4,}): )`)
	// nettyFrame matches the lines around the rows of Netty's dumps, and the bar before each offset.
	nettyFrame = regexp.MustCompile(`(?m)^ *\+-.*|^ +\|  0  1 .*|^\|([0-9a-f]{8})\|`)
)

// parseHexText reads hex digits, or a dump with offsets.
func parseHexText(text string) ([]byte, error) {
	if strings.Contains(text, "|00000000|") {
		text = nettyFrame.ReplaceAllString(text, "$1")
	}

	text = strings.TrimSpace(text)
	// Four zeros can also be the start of a size. Then more groups of four follow, after a single space.
	if m := firstRow.FindStringSubmatch(text); m != nil && (len(m[2]) > 1 || len(m[3]) < len(m[1])) {
		return parseHexDump(text, len(m[3]), m[2][0] != ':' && len(m[3]) == 4)
	}
	if m := laterRow.FindStringSubmatch(text); m != nil {
		return nil, fmt.Errorf(
			"the dump begins at offset %s: copy only the bytes of the Kafka frames, so that it begins at 0", m[1]+m[2])
	}
	if strings.Contains(text, "{") {
		text = sourceCode.ReplaceAllString(text, " ")
	}

	var digits []byte
	marked := strings.Count(text, "0x") > 1
	for group := range strings.FieldsSeq(hexMarks.Replace(text)) {
		if !isHex(group) {
			return nil, errNotHex
		}
		if marked && len(group) == 1 {
			digits = append(digits, '0')
		}
		digits = append(digits, group...)
	}

	switch {
	case len(digits) == 0:
		return nil, errNotHex
	case len(digits)%2 == 1:
		return nil, fmt.Errorf("the hex text has an odd number of digits: %d", len(digits))
	}
	return hex.AppendDecode(nil, digits)
}

func isHex(text string) bool { return strings.Trim(text, "0123456789abcdefABCDEF") == "" }

// parseHexDump reads rows that begin with an offset. The offsets must fit the bytes, so that no row is misread. Each
// group has width digits. With swapped, the groups are little-endian words, as hexdump and od -x print them.
func parseHexDump(text string, width int, swapped bool) ([]byte, error) {
	if width == 3 || width == 6 {
		return nil, errors.New("the dump is in octal: use od -A x -t x1, xxd or hexdump -C")
	}

	var first error
	for _, base := range []int{16, 8, 10} { // od counts in octal, or in decimal if asked
		out, err := parseDumpRows(text, base, width, swapped)
		if err == nil {
			return out, nil
		} else if first == nil {
			first = err
		}
	}
	return nil, first
}

func parseDumpRows(text string, base, width int, swapped bool) (out []byte, err error) {
	var row []byte
	// start is where the latest dump begins in out
	start := 0
	number := 0
	repeats := false

	for line := range strings.Lines(text) {
		number++
		label, rest, _ := strings.Cut(strings.ReplaceAll(strings.TrimSpace(line), "\t", "  "), " ")
		if label == "" || label == "*" {
			repeats = repeats || label == "*"
			continue
		}

		offset, err := strconv.ParseUint(strings.TrimSuffix(strings.TrimPrefix(label, "0x"), ":"), base, 30)
		if offset == 0 {
			start = len(out)
		}

		missing := start + int(offset) - len(out)
		switch {
		case err != nil:
			return nil, fmt.Errorf("line %d of the dump does not begin with an offset", number)
		case repeats && start+int(offset) > maxRepeated:
			return nil, fmt.Errorf("line %d: a dump with * may have at most %d MiB: print it with -v",
				number, maxRepeated>>20)
		case repeats && missing > 0 && len(row) > 0 && missing%len(row) == 0:
			out = append(out, bytes.Repeat(row, missing/len(row))...)
		case swapped && missing == -1 && rest == "": // the last word was filled with a zero
			out = out[:len(out)-1]
		case missing != 0:
			return nil, fmt.Errorf(
				"line %d of the dump has the offset %s, but %d bytes come before it: copy all rows of one direction",
				number, label, len(out)-start)
		}

		row = parseDumpRow(rest, width, swapped)
		repeats = false
		out = append(out, row...)
	}

	return out, nil
}

// maxRepeated limits what a few rows with * can stand for.
const maxRepeated = 16 << 20

// parseDumpRow reads groups up to the column of characters, which may look like hex. Two spaces begin that column,
// except in the middle of a row of single bytes.
func parseDumpRow(text string, width int, swapped bool) (row []byte) {
	for text = strings.TrimLeft(text, " "); text != ""; {
		group, rest, _ := strings.Cut(text, " ")
		b, err := hex.DecodeString(group)
		if err != nil || len(group) > width {
			break
		}
		if swapped && len(b) == 2 {
			b[0], b[1] = b[1], b[0]
		}

		row, text = append(row, b...), strings.TrimLeft(rest, " ")
		spaces := 1 + len(rest) - len(text)
		isMidRowGap := spaces <= 2 && width == 2 && len(row) == 8
		if spaces > 1 && !swapped && !isMidRowGap {
			break
		}
	}

	return row
}
