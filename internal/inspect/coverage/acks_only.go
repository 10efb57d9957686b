package coverage

import (
	"strings"
	"time"

	"github.com/ackproxy/ackproxy/internal/auditformat/auditline"
)

// IsAcksOnly reports whether a stream says that it lacks deliveries and the ends of locks.
func IsAcksOnly(stream string) bool { return strings.HasSuffix(stream, auditline.AcksOnly) }

// AcksOnly returns the gap of a stream that has only acknowledgements.
func AcksOnly(stream string, from, to time.Time) Gap {
	return newStreamGap(NoDeliveries, stream, "all deliveries that were not acknowledged, because a plugin wrote it",
		from, to)
}
