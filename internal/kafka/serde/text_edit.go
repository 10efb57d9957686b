package serde

import (
	"bytes"
	"errors"
	"regexp"
	"slices"
	"unicode/utf8"
)

func editText(original, edited []byte) ([]byte, error) {
	if len(edited) > MaxEditedBytes {
		return nil, errEditedTooLarge
	}

	body := trimBOM(original)
	mark := original[:len(original)-len(body)]
	if bytes.Equal(edited, body) {
		return bytes.Clone(original), nil
	}

	edited = restoreLineEnds(body, edited)
	switch {
	case len(edited) == 0 && len(body) > 0:
		return nil, errors.New("the edited value is empty")
	case isCutForm(body, edited):
		return nil, errors.New("the edited value is only the start of the value, as it is shown cut")
	}

	result := append([]byte{}, mark...) // never nil, which would be a null value
	return append(result, edited...), nil
}

func cutLineEnd(line []byte) (content, end []byte) {
	content, hasNewline := bytes.CutSuffix(line, []byte("\n"))
	if hasNewline {
		content = bytes.TrimSuffix(content, []byte("\r"))
	}
	return content, line[len(content):]
}

// restoreLineEnds undoes what editors and browsers do to line ends. A line ends as it did in the original, a new or
// changed line ends like the line before it, and no final newline is added.
func restoreLineEnds(original, edited []byte) []byte {
	switch {
	case bytes.HasSuffix(original, []byte("\n")):
	case bytes.HasSuffix(original, []byte("\r")):
		edited = bytes.TrimSuffix(edited, []byte("\n"))
	default:
		edited, _ = cutLineEnd(edited)
	}

	usualEnd := []byte("\n")
	endsByContent := map[string][][]byte{}
	for _, line := range slices.Backward(slices.Collect(bytes.Lines(original))) {
		if content, end := cutLineEnd(line); len(end) > 0 {
			endsByContent[string(content)] = append(endsByContent[string(content)], end)
			usualEnd = end
		}
	}

	var out []byte
	for line := range bytes.Lines(edited) {
		content, end := cutLineEnd(line)
		out = append(out, content...)
		if len(end) == 0 {
			continue
		}

		if ends := endsByContent[string(content)]; len(ends) > 0 {
			usualEnd = ends[len(ends)-1]
			endsByContent[string(content)] = ends[:len(ends)-1]
		}
		out = append(out, usualEnd...)
	}
	return out
}

// cutRemark matches what "dlq show" prints behind a value that it has cut.
var cutRemark = regexp.MustCompile(`\([0-9,]+ more bytes?\b`)

// isCutForm reports whether an edit began with a part of the original. JSON needs no such check: its parts are invalid.
func isCutForm(original, edited []byte) bool {
	if cutRemark.Match(edited) && !cutRemark.Match(original) {
		return true
	}
	if start, ok := bytes.CutSuffix(edited, []byte("…")); ok {
		if len(start) < len(original) && bytes.HasPrefix(original, start) && !bytes.Equal(original, edited) {
			return true
		}
	}
	if len(original) <= MaxPrintedBytes {
		return false
	}

	// Without the remark, the cut form ends like the printed part, and its length is nearer to that part's.
	const comparedBytes = 32
	cut := MaxPrintedBytes
	for !utf8.RuneStart(original[cut]) {
		cut--
	}
	endsAtCut := bytes.HasSuffix(edited, original[cut-comparedBytes:cut])
	endsLikeOriginal := bytes.HasSuffix(edited, original[len(original)-comparedBytes:])
	return endsAtCut && (!endsLikeOriginal || len(edited) < (cut+len(original)+1)/2)
}
