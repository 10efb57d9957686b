package audittopic

import "github.com/ackproxy/ackproxy/internal/auditformat/auditline"

// Header is the start of an audit event.
type Header = auditline.Line

// The kinds of text in a record.
const (
	Current = auditline.Current
	Newer   = auditline.Newer
	Foreign = auditline.Foreign
)

// ReadHeader reads the start of a record's value. It does not check the rest for valid JSON.
func ReadHeader(text []byte) (Header, auditline.Kind) { return auditline.Read(text) }
