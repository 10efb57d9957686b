package auditlog

import (
	"bytes"
	"fmt"
	"regexp"

	"github.com/ackproxy/ackproxy/policy/audit/event"
)

var (
	versionKey = []byte(`{"v":`)
	linePrefix = []byte(event.Prefix)
	newerLine  = regexp.MustCompile(`^\{"v":([2-9]|[1-9]\d+),"type":"`)
)

// unwrapper finds the audit lines in the lines of one input.
type unwrapper struct {
	warn        Warn // may be nil
	warnedNewer bool
}

// append appends the audit line in a line of input, if there is one, and a newline. Other programs may have added a
// prefix, such as a time or the name of a pod.
func (u *unwrapper) append(dst, line []byte) []byte {
	if at := bytes.Index(line, linePrefix); at >= 0 {
		return append(append(dst, line[at:]...), '\n')
	}
	if at := bytes.Index(line, versionKey); at >= 0 && u.warn != nil && !u.warnedNewer {
		if m := newerLine.FindSubmatch(line[at:]); m != nil {
			u.warnedNewer = true
			u.warn(fmt.Sprintf("lines of the newer version %s are skipped: this ackproxy reads version %d, so use a newer one", m[1], event.Version))
		}
	}
	return dst
}
