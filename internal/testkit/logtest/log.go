// Package logtest builds audit logs for tests and benchmarks. Its lines have all fields that a proxy writes, and so
// their size.
//
// A test scripts what the Consumers of a Log do, with times in seconds since Start. A Proxy writes many lines by a
// clock of its own, and a Run adds start, digests and stop to those.
package logtest

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// Start is the time 0 of all logs.
var Start = time.Date(2026, 1, 15, 9, 0, 0, 0, time.UTC)

// Time returns a time of the log.
func Time(at float64) time.Time {
	return Start.Add(time.Duration(math.Round(at*1e6)) * time.Microsecond)
}

// Verdicts, as fields of an event.
const (
	Accepted     = `"verdict":{"state":"accepted","scope":"partition","answered_by":"broker","error_code":0,"error_name":"NONE","error_message":null}`
	Refused      = `"verdict":{"state":"refused","scope":"partition","answered_by":"broker","error_code":121,"error_name":"INVALID_RECORD_STATE","error_message":null}`
	NotLeader    = `"verdict":{"state":"refused","scope":"partition","answered_by":"broker","error_code":3,"error_name":"UNKNOWN_TOPIC_OR_PARTITION","error_message":null}`
	Unauthorized = `"verdict":{"state":"refused","scope":"request","answered_by":"broker","error_code":30,"error_name":"GROUP_AUTHORIZATION_FAILED","error_message":null}`
	NoAnswer     = `"verdict":{"state":"unknown","reason":"reply_lost"}`
)

// Limit is the usual delivery limit.
const Limit = 5

// Log is a log of any number of proxies. A change of a field applies to the lines after it.
type Log struct {
	Lock float64   // 10 if it is 0
	To   io.Writer // if it is set, it gets the lines at once, and the Log keeps none
	Skew float64   // how far the clock is ahead

	Version string // the version of the proxies; "test" if it is empty

	Limit       int    // the delivery limit; Limit if it is 0
	LimitSource string // "broker" if it is empty

	omitsUsualLimit bool   // as older releases do
	infersEnds      bool   // a Release at the limit is followed by the event that presumes the record archived
	runID           string // the end of the streams' ids; "1" if it is empty

	events   []pendingEvent
	lastSeqs map[string]uint64 // of the last line in To, by proxy
	buffer   []byte
	actors   map[Consumer]string // for speed
}

type pendingEvent struct {
	at     float64
	proxy  string
	typ    string
	fields string // those after "stream"
}

func (l *Log) lockSeconds() float64 { return cmp.Or(l.Lock, 10) }

func (l *Log) deliveryLimit() int { return cmp.Or(l.Limit, Limit) }

// Stamp returns a time by the log's clock, as JSON.
func (l *Log) Stamp(at float64) string { return jsonTimestamp(Time(at + l.Skew)) }

func jsonTimestamp(t time.Time) string { return t.UTC().Format(`"2006-01-02T15:04:05.000000Z"`) }

func jsonString(text string) string {
	b, _ := json.Marshal(text) // a string always has a form
	return string(b)
}

// addEvent adds an event. took is the time from a request, which was sent at the time at, to its response.
func (l *Log) addEvent(proxy, typ string, at, took float64, rest string) {
	when := `"event":` + l.Stamp(at)
	if typ == event.TypeAck || typ == event.TypeSession {
		when = fmt.Sprintf(`"request":%s,"reply":%s,"took_ms":%.3f`, l.Stamp(at), l.Stamp(at+took), took*1000)
	}

	one := pendingEvent{
		at:    at + took + l.Skew,
		proxy: proxy,
		typ:   typ,
		fields: `,"time":{` + when + `},"proxy":{"instance":"` + proxy + `","version":"` + cmp.Or(l.Version, "test") +
			`","listener":"broker-1"},` + rest,
	}

	if l.To == nil {
		l.events = append(l.events, one)
		return
	}
	if l.lastSeqs == nil {
		l.lastSeqs = map[string]uint64{}
	}

	l.lastSeqs[proxy]++
	l.buffer = l.appendLine(l.buffer[:0], one, l.lastSeqs[proxy])
	l.To.Write(l.buffer) // the reader reports what it lacks
}

func (l *Log) appendLine(dst []byte, one pendingEvent, seq uint64) []byte {
	dst = appendHeader(dst, one.typ, Time(one.at), one.proxy+"/"+cmp.Or(l.runID, "1"), seq)
	return append(append(dst, one.fields...), "}\n"...)
}

// appendHeader appends the start of an event, up to its number. Readers take the time of writing from the id.
func appendHeader(dst []byte, typ string, written time.Time, stream string, seq uint64) []byte {
	var millis [10]byte
	for i := range millis {
		millis[i] = "0123456789ABCDEFGHJKMNPQRSTVWXYZ"[written.UnixMilli()>>(45-5*i)&31]
	}
	return fmt.Appendf(dst, `{"v":1,"type":"%s","id":"%s%016X","stream":{"id":"%s","seq":%d}`, typ, millis[:],
		seq, stream, seq)
}

// Lines returns the lines in the order of time, each with its newline.
func (l *Log) Lines() []string {
	slices.SortStableFunc(l.events, func(a, b pendingEvent) int { return cmp.Compare(a.at, b.at) })
	return l.Written()
}

// Written is like Lines, but keeps the order in which the lines were added.
func (l *Log) Written() (all []string) {
	numbers := map[string]uint64{}
	for _, one := range l.events {
		numbers[one.proxy]++
		all = append(all, string(l.appendLine(nil, one, numbers[one.proxy])))
	}
	return all
}

// String returns the log as the text of a file.
func (l *Log) String() string { return strings.Join(l.Lines(), "") }

// Control adds a control event with these fields.
func (l *Log) Control(proxy string, at float64, fields string) {
	l.addEvent(proxy, event.TypeControl, at, 0, `"control":{`+fields+`}`)
}
