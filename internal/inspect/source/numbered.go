package source

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"

	"github.com/ackproxy/ackproxy/internal/auditformat/auditline"
	"github.com/ackproxy/ackproxy/internal/auditformat/envelope"
)

// EachNumbered calls visit for every line of a file's bytes, with its number and without its line end. Unlike a Source
// it skips nothing, and a compressed file that is cut off is an error: it is for verification. name is for errors.
func EachNumbered(name string, in io.Reader, visit func(line []byte, number int64)) error {
	plain, err := newPlainTextReader(in)
	if err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	defer plain.Close()
	if number, err := visitNumberedLines(plain, visit); err != nil {
		return fmt.Errorf("%s:%d: %w", name, number, err)
	}
	return nil
}

// SortByAge puts the files in the order of their first events, which is the order in which they were written.
func (s *Snapshot) SortByAge() {
	firstID := map[*File]string{}
	for _, f := range s.Files {
		head := f.readTextPrefix()
		if at := bytes.Index(head, envelopeStart); at >= 0 && !bytes.Contains(head[:at], lineStart) {
			head, _ = envelope.Unwrap(head[at:])
		}
		if at := bytes.Index(head, lineStart); at >= 0 {
			firstID[f] = string(auditline.Scan(head[at:]).ID)
		}
	}
	slices.SortStableFunc(s.Files, func(a, b *File) int { return cmp.Compare(firstID[a], firstID[b]) })
}

var searchHit = regexp.MustCompile(`"_(index|source)"\s*:`)

// IsIndexExport reports whether a file has documents of OpenSearch or Elasticsearch. Those come in any order, and a
// shipper may have sent one twice.
func (f *File) IsIndexExport() bool {
	head := f.readTextPrefix()
	return !bytes.HasPrefix(head, linePrefix) && searchHit.Match(head)
}

// unwrapTruncatedEnvelope returns the beginning of the event in an envelope that is cut off. It returns any other text
// as it is.
func unwrapTruncatedEnvelope(text []byte) []byte {
	object := text[max(bytes.IndexByte(text, '{'), 0):]
	line, _ := envelope.Unwrap(object)
	if line == nil {
		return text
	}
	err := json.NewDecoder(bytes.NewReader(object)).Decode(new(json.RawMessage))
	if !errors.Is(err, io.ErrUnexpectedEOF) {
		return text
	}
	// also if only search fields are missing, because the writer counts it as unwritten
	return bytes.TrimSuffix(line, []byte("}"))
}

// LooksLikeEvent reports whether a text that cannot be read as an audit event seems to have been one.
func LooksLikeEvent(text []byte) bool {
	if bytes.Contains(text, []byte(`"level":`)) && !bytes.HasPrefix(text, linePrefix) { // a message that quotes a line
		return false
	}
	if !bytes.Contains(text, []byte("seq")) {
		return false
	}
	return eventTypePattern.Match(text) || bytes.HasPrefix(text, linePrefix)
}

// visitNumberedLines visits an event that spans lines once, with the number of its last line.
func visitNumberedLines(plain io.Reader, visit func(line []byte, number int64)) (lastLineNumber int64, err error) {
	u, r := unwrapper{exact: true}, bufio.NewReaderSize(plain, blockSize)
	var found, opening []byte // opening is the first line of an object that has not ended
	for number := int64(1); ; {
		if !u.inLine {
			if err := skipLeadingZeroBytes(r); err != nil && err != io.EOF {
				return number, err
			}
		}

		line, err := r.ReadSlice('\n')
		first := u.objectStartLine
		abandoned := u.abandoned

		if err == bufio.ErrBufferFull {
			found = u.appendEventsFromPartialLine(found[:0], line)
		} else {
			line = bytes.TrimRight(line, "\r\n")
			found = u.appendEventsFromLine(found[:0], line)
		}

		isUnterminated := u.abandoned > abandoned || (err == io.EOF && u.depth > 0)
		if opening != nil && isUnterminated {
			visit(unwrapTruncatedEnvelope(opening), int64(first))
		}

		for one := range bytes.Lines(found) {
			visit(one[:len(one)-1], number)
		}

		switch begins := u.objectStartLine == int(number); {
		case u.depth > 0 && begins && (err == nil || err == bufio.ErrBufferFull):
			opening = bytes.Clone(line)
		case u.depth > 0 && !begins:
		default:
			opening = nil
			if len(found) == 0 && len(bytes.Trim(line, "[] ")) > 0 {
				visit(unwrapTruncatedEnvelope(line), number)
			}
		}

		if err == bufio.ErrBufferFull {
			continue
		}
		if err == io.EOF {
			return number, nil
		} else if err != nil {
			return number, err
		}
		number++
	}
}
