// Package storytest writes audit logs for tests, about partition 0 of the topic orders. Times are in seconds since Start.
package storytest

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// Start is the time 0 of all logs.
var Start = time.Date(2026, 1, 15, 9, 0, 0, 0, time.UTC)

// Lock is the duration of all locks, in seconds.
const Lock = 12

// Verdicts, as members of a line.
const (
	Accepted  = `"verdict":{"state":"accepted","error_code":0}`
	Refused   = `"verdict":{"state":"refused","error_code":121,"error_name":"INVALID_RECORD_STATE"}`
	NotLeader = `"verdict":{"state":"refused","error_code":3,"error_name":"UNKNOWN_TOPIC_OR_PARTITION"}`
	NoAnswer  = `"verdict":{"state":"unknown","reason":"reply_lost"}`
)

// Proxy is the log of one proxy, which serves one member of the same name.
type Proxy struct {
	Name        string
	Group       string  // "g" if empty
	Skew        float64 // how far its clock is ahead
	Limit       int     // 0 writes no limit, as older releases do
	LimitSource string
	Lines       []string
}

// Time returns a time by the proxy's clock, as JSON.
func (p *Proxy) Time(at float64) string { return p.clock(at).Format(`"2006-01-02T15:04:05.000000Z"`) }

func (p *Proxy) clock(at float64) time.Time {
	return Start.Add(time.Duration((at + p.Skew) * float64(time.Second)))
}

// Line adds a line. rest has its members after "target".
func (p *Proxy) Line(typ string, at float64, rest string) {
	id, when := "", `"event":`+p.Time(at)
	for shift := 45; shift >= 0; shift -= 5 {
		id += string("0123456789ABCDEFGHJKMNPQRSTVWXYZ"[p.clock(at).UnixMilli()>>shift&31])
	}
	if typ == event.TypeAck {
		when = `"request":` + p.Time(at) + `,"reply":` + p.Time(at)
	}
	if typ != event.TypeControl {
		rest = fmt.Sprintf(`"actor":{"claimed":{"client_id":%q},"member_id":%[1]q},"target":{"group":%q,"topic":"orders","topic_id":"EREREREREREREREREREREQ","partition":0},%s`,
			p.Name, cmp.Or(p.Group, "g"), rest)
	}
	p.Lines = append(p.Lines, fmt.Sprintf(`{"v":1,"type":%q,"id":"%s0000000000000000","stream":{"id":"%s/1","seq":%d},"time":{%s},"proxy":{"instance":%[3]q},%[6]s}`+"\n",
		typ, id, p.Name, len(p.Lines)+1, when, rest))
}

// Control adds a control line with these members.
func (p *Proxy) Control(at float64, members string) {
	p.Line(event.TypeControl, at, `"control":{`+members+`}`)
}

// Crash adds the line that reports that the proxy was killed.
func (p *Proxy) Crash(at float64) {
	p.Control(at, `"kind":"start","previous":[{"ended":"cut_off","stream":"`+p.Name+`/1"}]`)
}

// Delivery is a delivery of the offsets First to Last.
type Delivery struct {
	Proxy              *Proxy
	At                 float64
	First, Last, Count int
}

// Deliver adds a delivery.
func (p *Proxy) Deliver(at float64, first, last, count int) Delivery {
	p.Line(event.TypeAcquire, at, fmt.Sprintf(`"lease":{"ranges":[{"first":%d,"last":%d,"count":%d}],"lock_timeout_ms":%d}`, first, last, count, Lock*1000))
	return Delivery{p, at, first, last, count}
}

// held returns the list of deliveries, and the limit after it.
func (d Delivery) held(at float64) string {
	text := fmt.Sprintf(`[{"first":%d,"last":%d,"count":%d,"acquired":%s,"held_ms":%.3f,"lock_ms":%d}]`, d.First, d.Last, d.Count, d.Proxy.Time(d.At), (at-d.At)*1000, Lock*1000)
	if d.Proxy.Limit > 0 && d.Count > 1 {
		text += fmt.Sprintf(`,"delivery_limit":%d,"limit_source":%q`, d.Proxy.Limit, d.Proxy.LimitSource)
	}
	return text
}

// Ack adds an acknowledgement, with a verdict and further members.
func (d Delivery) Ack(at float64, kind string, members ...string) {
	d.Proxy.Line(event.TypeAck, at, fmt.Sprintf(`"ack":{"delivery":%s,"asked":[{"first":%d,"last":%d,"type":%q}],"forwarded":"same"},%s`,
		d.held(at), d.First, d.Last, kind, strings.Join(members, ",")))
	if kind == event.AckRelease && members[0] == Accepted && d.Count >= d.limit() {
		d.Lapse(at, event.ReasonReleased)
	}
}

func (d Delivery) limit() int { return cmp.Or(d.Proxy.Limit, 5) }

// Lapse adds the end of the lease.
func (d Delivery) Lapse(at float64, reason string) {
	typ, lease := event.TypeLeaseLapsed, fmt.Sprintf(`"lease":{"ranges":%s,"reason":%q`, d.held(at), reason)
	if d.Count >= d.limit() && reason != event.ReasonRedelivered && reason != event.ReasonLeaderChanged {
		typ, lease = event.TypePresumedArchived, fmt.Sprintf(`%s,"assumed_limit":%d`, lease, d.limit())
	}
	d.Proxy.Line(typ, at, lease+"}")
}

// Letters returns the member that names dead letters. With a reason, they lack their payload.
func Letters(first, last int, reason string) string {
	payload := `"full"`
	if reason != "" {
		payload = fmt.Sprintf(`"unavailable","payload_reason":%q`, reason)
	}
	return fmt.Sprintf(`"dead_letters":[{"policy":"dlq","topic":"dlq.orders","state":"produced","payload":%s,"ranges":[{"first":%d,"last":%d}]}]`, payload, first, last)
}
