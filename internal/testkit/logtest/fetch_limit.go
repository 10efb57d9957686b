package logtest

import (
	"fmt"

	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// Terms of limits, as fields of "limit".
const (
	PauseByRule = `"policy":"rules","rule":"database-down","match":"type fetch","pause":true,"all_members":true`
	RateByRule  = `"policy":"rules","rule":"go-slowly","match":"type fetch","rate_per_member":3,"all_members":true`
	CapByRule   = `"policy":"rules","rule":"small","match":"type fetch","max_records":5,"all_members":true`
	PodByRule   = `"policy":"rules","rule":"bad-pod","match":"type fetch","pause":true,"leave":true,"all_members":true`
	PauseForDLQ = `"policy":"dlq","pause":true,"all_members":true`
)

// ReportedLimit is a limit that a proxy has put on a member.
type ReportedLimit struct {
	Consumer
	reason, terms string
	from          float64
}

// Limited adds the event of a limit for each minute between two times. terms has the fields of "limit" but for the
// group.
func (c Consumer) Limited(from, to float64, reason, terms string) ReportedLimit {
	l := ReportedLimit{Consumer: c, reason: reason, terms: terms, from: from}
	for at := from; at <= to; at += 60 {
		l.addLimitEvent(at, event.KindLimited, "", "")
	}
	return l
}

// End adds the end of the limit.
func (l ReportedLimit) End(at float64) {
	l.addLimitEvent(at, event.KindLimitEnded, `,"to":`+l.Stamp(at), "")
}

// EndAtStop adds the end that a proxy writes when it stops.
func (l ReportedLimit) EndAtStop(at float64) {
	l.addLimitEvent(at, event.KindLimitEnded, `,"to":`+l.Stamp(at), `,"at_stop":true`)
	l.Control(at, `"kind":"stop"`)
}

func (l ReportedLimit) addLimitEvent(at float64, kind, inControl, inLimit string) {
	l.Control(at,
		fmt.Sprintf(`"kind":%q,"reason":%q,"from":%s%s,"limit":{"group":%s,%s%s,"fetches":%.0f},"members":[{"member_id":%s,"client_id":%s}]`,
			kind, l.reason, l.Stamp(l.from), inControl, jsonString(l.Group), l.terms, inLimit, 1+2*(at-l.from),
			jsonString(l.ID), jsonString(l.Client)))
}
