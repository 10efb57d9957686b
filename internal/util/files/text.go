package files

import (
	"bufio"
	"bytes"
	"io"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/encoding/unicode/utf32"
)

const byteOrderMark = "\ufeff"

// ReadText is like Read, for a text that a user has saved. See Text.
func ReadText(path string) ([]byte, error) {
	b, err := Read(path)
	if err != nil {
		return nil, err
	}
	return Text(b), nil
}

// ReadAllText is like ReadAll, for a text that a user has saved. See Text.
func ReadAllText(r io.Reader) ([]byte, error) {
	b, err := ReadAll(r)
	if err != nil {
		return nil, err
	}
	return Text(b), nil
}

// Text converts a saved text to UTF-8 with \n as line end. It removes byte order marks at the start of any line, since
// cat leaves them there. Bytes that are not valid UTF-8 stay. The result may share memory with b.
func Text(b []byte) []byte {
	if e := detectUTF16Or32(b); e != nil {
		b, _ = e.NewDecoder().Bytes(b) // the decoders replace what they cannot read
	}
	// the first is the result of converting a file twice
	b = replaceAllIfPresent(replaceAllIfPresent(b, "\r\r\n", "\n"), "\r\n", "\n")
	if bytes.IndexByte(b, '\n') < 0 {
		b = replaceAllIfPresent(b, "\r", "\n")
	}
	return replaceAllIfPresent(bytes.TrimPrefix(b, []byte(byteOrderMark)), "\n"+byteOrderMark, "\n")
}

// replaceAllIfPresent makes no copy if there is nothing to replace.
func replaceAllIfPresent(b []byte, old, with string) []byte {
	if !bytes.Contains(b, []byte(old)) {
		return b
	}
	return bytes.ReplaceAll(b, []byte(old), []byte(with))
}

// NewTextReader converts a stream to UTF-8 without a byte order mark. Line ends stay as they are. It waits for the
// first four bytes.
func NewTextReader(r io.Reader) io.Reader {
	in := bufio.NewReader(r)
	head, err := in.Peek(4)
	r = in
	if err != nil {
		r = io.MultiReader(io.LimitReader(in, int64(len(head))), failedReader{err})
	}
	if e := detectUTF16Or32(head); e != nil {
		return e.NewDecoder().Reader(r)
	}
	if bytes.HasPrefix(head, []byte(byteOrderMark)) {
		_, _ = io.CopyN(io.Discard, r, int64(len(byteOrderMark))) // the bytes are in the buffer
	}

	return r
}

type failedReader struct{ err error }

func (f failedReader) Read([]byte) (int, error) { return 0, f.err }

// IsUTF16Or32 reports whether a text that begins with these four bytes is in UTF-16 or UTF-32.
func IsUTF16Or32(head []byte) bool { return detectUTF16Or32(head) != nil }

// detectUTF16Or32 recognizes UTF-16 and UTF-32 by the byte order mark, and UTF-16 also by two ASCII characters.
func detectUTF16Or32(b []byte) encoding.Encoding {
	has := func(prefix string) bool { return bytes.HasPrefix(b, []byte(prefix)) }
	ascii := func(low, high int) bool { return len(b) >= 4 && b[high] == 0 && b[low] >= '\t' && b[low] <= '~' }
	switch {
	case has("\xff\xfe\x00\x00"), has("\x00\x00\xfe\xff"):
		return utf32.UTF32(utf32.LittleEndian, utf32.UseBOM)
	case has("\xff\xfe"), ascii(0, 1) && ascii(2, 3):
		return unicode.UTF16(unicode.LittleEndian, unicode.UseBOM)
	case has("\xfe\xff"), ascii(1, 0) && ascii(3, 2):
		return unicode.UTF16(unicode.BigEndian, unicode.UseBOM)
	}
	return nil
}

// Decode converts a saved text to UTF-8, and changes nothing else. The function converts back, so that an edit leaves
// all other bytes as they were.
func Decode(b []byte) (text []byte, encode func([]byte) []byte) {
	var e encoding.Encoding
	switch has := func(prefix string) bool { return bytes.HasPrefix(b, []byte(prefix)) }; {
	case !IsUTF16Or32(b):
		return b, func(text []byte) []byte { return text }
	case has("\xff\xfe\x00\x00"):
		e = utf32.UTF32(utf32.LittleEndian, utf32.IgnoreBOM)
	case has("\x00\x00\xfe\xff"):
		e = utf32.UTF32(utf32.BigEndian, utf32.IgnoreBOM)
	case has("\xfe\xff"), has("\x00"):
		e = unicode.UTF16(unicode.BigEndian, unicode.IgnoreBOM)
	default:
		e = unicode.UTF16(unicode.LittleEndian, unicode.IgnoreBOM)
	}

	text, _ = e.NewDecoder().Bytes(b) // both directions replace what they cannot read
	return text, func(text []byte) []byte {
		wide, _ := e.NewEncoder().Bytes(text)
		return wide
	}
}
