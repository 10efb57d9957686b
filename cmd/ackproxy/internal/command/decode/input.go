package decode

import (
	"bufio"
	"bytes"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"fmt"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/command/decode/capture"
	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/internal/util/files"
)

// maxInput limits input that is not a capture, because it is read as a whole.
const maxInput = 256 << 20

// decodeIfHexOrBase64 decodes hex or base64 text. Other input is returned unchanged.
func decodeIfHexOrBase64(in []byte) ([]byte, error) {
	switch {
	case len(in) == 0:
		return nil, errors.New("the input is empty")
	case len(in) > maxInput:
		return nil, fmt.Errorf("the input is larger than %d MiB: split it, or decode a capture", maxInput>>20)
	}

	text := files.Text(in)
	if !utf8.Valid(text) || bytes.ContainsFunc(text, func(r rune) bool { return r < ' ' && !unicode.IsSpace(r) }) {
		return in, nil
	}
	if b, err := parseHexText(string(text)); !errors.Is(err, errNotHex) {
		return b, err
	}

	unpadded := bytes.TrimRight(bytes.Join(bytes.Fields(text), nil), "=")
	for _, e := range []*base64.Encoding{base64.RawStdEncoding, base64.RawURLEncoding} {
		if b, err := e.DecodeString(string(unpadded)); err == nil && len(b) > 0 {
			return b, nil
		}
	}

	if protocol, _ := codec.Foreign(in[:min(4, len(in))]); protocol != "" {
		return in, nil // the decoder names the protocol
	}
	return nil, errors.New("the text is not hex, base64, or a hex dump that begins at offset 0; with tcpdump, use -w")
}

// direction is one direction of a captured connection.
type direction struct {
	frameSplitter
	kind codec.Kind
}

// capturedConn is a captured connection.
type capturedConn struct {
	session    *session
	directions [2]direction // indexed by codec.Kind
}

// decodeCapture decodes all connections of a capture. Frames are printed in the order in which they were complete.
func (d *decoder) decodeCapture(in *bufio.Reader) error {
	links := map[*capture.Conn]*capturedConn{}
	request := func(b []byte) bool { return looksLikeRequest(b, d.options.txnKey) }
	err := capture.Read(in, request, func(c capture.Chunk) error {
		l := links[c.Conn]
		if l == nil {
			l = &capturedConn{
				session:    newSession(d.options.txnKey),
				directions: [2]direction{{kind: codec.Request}, {kind: codec.Response}},
			}
			links[c.Conn] = l
		}

		lane := &l.directions[codec.Response]
		if c.FromClient {
			lane = &l.directions[codec.Request]
		}
		return d.decodeChunk(l.session, lane, c)
	})

	var e *cli.ExitError
	if err != nil && !errors.As(err, &e) {
		err = cli.Failed(err)
	}
	return err
}

func (d *decoder) decodeChunk(s *session, l *direction, c capture.Chunk) error {
	show := func(p rawFrame) error {
		o := s.decodeFrame(l.kind, p)
		o.Connection = c.Conn.Client + " > " + c.Conn.Server
		o.Time = c.Time
		return d.printFrame(o)
	}

	if c.Missing > 0 {
		if p, cut := l.skipGap(c.Missing); cut {
			if err := show(p); err != nil {
				return err
			}
		}
	}

	l.push(c.Data)
	pieces := l.completeFrames()
	if c.End {
		pieces = l.remainingFrames()
	}

	for p := range pieces {
		if err := show(p); err != nil {
			return err
		}
	}
	return nil
}

// looksLikeRequest reports whether the first bytes from one side can come from a client: they need a known key and
// version, and a printable client id. A response begins with its correlation id. That can look like a key and a
// version, but what follows rarely looks like a client id.
func looksLikeRequest(b []byte, txnAckAPIKey int16) bool {
	if len(b) < 8 {
		return true // too short to decide, and clients speak first
	}

	key := int16(binary.BigEndian.Uint16(b[4:]))
	version := int16(binary.BigEndian.Uint16(b[6:]))
	isKnownKey := codec.Known(key) || key == txnAckAPIKey

	isPlausibleAPI := isKnownKey && version >= 0 && version <= codec.MaxVersion(key)+1
	if invalidSizeReason(b) != "" || !isPlausibleAPI {
		return false
	}
	if len(b) < 14 {
		return true
	}

	n := int(int16(binary.BigEndian.Uint16(b[12:])))
	rest := b[14:]
	if n == -1 {
		return true
	}

	for _, c := range rest[:min(max(n, 0), len(rest))] {
		if c < 0x20 {
			return false
		}
	}
	return n > 0 && n <= int(binary.BigEndian.Uint32(b))-10
}

// formatPacketTime formats the time of a packet; "" for the zero time.
func formatPacketTime(t time.Time) string {
	if t.IsZero() {
		return ""
	}
	return t.UTC().Format("2006-01-02T15:04:05.000000Z")
}
