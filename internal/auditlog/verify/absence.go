package verify

import (
	"bytes"
	"encoding/json"
	"fmt"

	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// absencePrefix begins the only line that an export adds to a log. Like a skipped line, it has no stream and no number.
const absencePrefix = event.Prefix + `"type":"audit.control","control":{"kind":"absent",`

// maxAbsences limits the notes about one run. An export writes at most two.
const maxAbsences = 16

// absence says why a topic had holes among some numbers. A file cannot show that partitions have expired, so its holes
// would count as missing lines. The note is not signed: it turns a problem into a doubt, and never into a verified line.
type absence struct {
	numbers span
	reason  string // Expired or Unsent
}

// appendAbsence joins a hole with the previous one if they have the same reason.
func appendAbsence(all []absence, a absence) []absence {
	if n := len(all); n > 0 && all[n-1].reason == a.reason {
		all[n-1].numbers.last = a.numbers.last
		return all
	}
	return append(all, a)
}

// line returns the note about a run.
func (a absence) line(r *run) []byte {
	id, _ := json.Marshal(r.id) // a string cannot fail
	return fmt.Appendf(nil, `%s"reason":%q,"of":%s,"first_seq":%d,"last_seq":%d}}`, absencePrefix, a.reason, id, a.numbers.first, a.numbers.last)
}

// addAbsence takes a text if it is the note of an export.
func (v *Verifier) addAbsence(text []byte) bool {
	if !bytes.HasPrefix(text, []byte(absencePrefix)) {
		return false
	}
	var note struct {
		Control struct {
			Reason, Of string
			First      uint64 `json:"first_seq"`
			Last       uint64 `json:"last_seq"`
		}
	}
	err := json.Unmarshal(text, &note)
	c := note.Control
	if err != nil || c.Reason != Expired && c.Reason != Unsent {
		return false
	}
	r := v.run(c.Of)
	if len(r.absent) < maxAbsences {
		r.absent = append(r.absent, absence{span{c.First, c.Last}, c.Reason})
	}
	return true
}
