package redrive

import (
	"bytes"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"golang.org/x/text/unicode/norm"
)

// spellings has the forms in which a record can have the text that somebody has typed, or copied from a page.
type spellings []foldedText

func newSpellings(text string) (all spellings) {
	insideJSONString := strings.NewReplacer(`\`, `\\`, `"`, `\"`).Replace(text)
	withoutIndentation := strings.ReplaceAll(text, `": `, `":`)
	for _, form := range sortedSet([]string{text, insideJSONString, withoutIndentation, norm.NFC.String(text), norm.NFD.String(text)}) {
		all = append(all, newFoldedText(form))
	}
	return all
}

func (s spellings) isIn(data []byte) bool {
	return slices.ContainsFunc(s, func(form foldedText) bool { return form.isIn(data) })
}

// foldedText is a text to find whatever its case. A regular expression would take fifty times as long.
type foldedText struct {
	text []byte
	// A match has one of the anchors at anchorOffset: a part of the text that has no case, or else one letter.
	anchors      [][]byte
	anchorOffset int
}

func newFoldedText(text string) foldedText {
	hasCase := func(r rune) bool { return unicode.SimpleFold(r) != r }
	t := foldedText{text: []byte(text)}
	longest := ""
	for part := range strings.FieldsFuncSeq(text, hasCase) {
		if len(part) > len(longest) {
			longest = part
		}
	}

	if isCommon := len(longest) <= 1 && longest != text; !isCommon {
		t.anchors = [][]byte{[]byte(longest)}
		t.anchorOffset = strings.Index(text, longest)
		return t
	}
	t.anchorOffset = strings.IndexFunc(text, hasCase)
	first, _ := utf8.DecodeRuneInString(text[t.anchorOffset:])
	t.anchors = [][]byte{utf8.AppendRune(nil, unicode.ToLower(first)), utf8.AppendRune(nil, unicode.ToUpper(first))}
	if !bytes.HasPrefix(t.text[t.anchorOffset:], t.anchors[0]) && !bytes.HasPrefix(t.text[t.anchorOffset:], t.anchors[1]) {
		t.anchors = append(t.anchors, utf8.AppendRune(nil, first))
	}
	return t
}

func (t *foldedText) isIn(data []byte) bool {
	for _, anchor := range t.anchors {
		for from := 0; from+len(t.text) <= len(data); from++ {
			found := bytes.Index(data[from+t.anchorOffset:], anchor)
			if found < 0 {
				break
			}
			from += found
			if end := from + len(t.text); end <= len(data) && bytes.EqualFold(data[from:end], t.text) {
				return true
			}
		}
	}
	return false
}
