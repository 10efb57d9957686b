package dlqui

import (
	"context"
	"encoding/hex"
	"strings"
	"time"

	"github.com/ackproxy/ackproxy/internal/kafka/serde"
)

// This file turns keys, values and other bytes of a dead letter into text of a limited size.

const (
	maxLineBytes    = 300
	maxMessageBytes = 64 << 10
	maxHexBytes     = 4 << 10
)

// cutText returns valid UTF-8 that shares no memory with a record.
func cutText(text string, maxBytes int) string {
	if len(text) <= maxBytes {
		return strings.Clone(strings.ToValidUTF8(text, "\ufffd"))
	}
	return strings.ToValidUTF8(text[:maxBytes], "") + "…"
}

// cutLine returns the start of a text as one line.
func cutLine(text string) string {
	return strings.Join(strings.Fields(cutText(text, maxLineBytes)), " ")
}

func (s *Server) previewData(ctx context.Context, data []byte) (text string, isDecoded bool) {
	decoded, err := s.Decoder.SearchText(ctx, data)
	if err != nil {
		return cutLine("(hex) " + hex.EncodeToString(data[:min(len(data), maxLineBytes)])), false
	}
	return cutLine(string(decoded[:min(len(decoded), maxLineBytes+1)])), true
}

// showData cuts the text after maxBytes.
func showData(data []byte, decoded serde.Decoded, maxBytes int) shownData {
	shown := shownData{Format: string(decoded.Format), SchemaID: decoded.SchemaID, Bytes: len(data)}
	if decoded.Err != nil {
		shown.Error = decoded.Err.Error()
		shown.IsCut = len(data) > min(maxHexBytes, maxBytes)
		shown.Text = hex.EncodeToString(data[:min(len(data), maxHexBytes, maxBytes)])
		return shown
	}

	shown.IsCut = len(decoded.Text) > maxBytes
	if shown.IsCut {
		shown.Text = cutText(string(decoded.Text[:maxBytes+1]), maxBytes)
	} else {
		shown.Text = string(decoded.Indented())
	}
	if decoded.HidesByteOrderMark(data) { // it may be why the job has failed
		shown.Text = "\ufeff" + shown.Text
	}
	return shown
}

// jsonTime returns zero for a time that JSON cannot hold. The writer of a dead letter chooses it.
func jsonTime(t time.Time) time.Time {
	const lastYear = 9999
	if t = t.UTC(); t.Year() < 1 || t.Year() > lastYear {
		return time.Time{}
	}
	return t
}
