package letter

import (
	"slices"

	"github.com/ackproxy/ackproxy/policy"
)

// HeaderEditedBy names the user who has corrected the value of a replayed record. From then on it is one of the record's
// own headers, because the record's rounds, dead letters and copies all have that value.
const HeaderEditedBy = "ackproxy.edited-by"

// Edited returns the headers of a copy with the mark of an edit before them, in place of an earlier mark.
func Edited(headers []policy.RecordHeader, user string) []policy.RecordHeader {
	mark := policy.RecordHeader{Key: HeaderEditedBy, Value: []byte(user)}
	isMark := func(h policy.RecordHeader) bool { return h.Key == HeaderEditedBy }
	return slices.Concat([]policy.RecordHeader{mark}, slices.DeleteFunc(slices.Clone(headers), isMark))
}
