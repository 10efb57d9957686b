// Package findingstest writes the audit log of a fleet, for tests and benchmarks. Its lines have all members that a proxy
// writes, and so their size. Times are in seconds since Start.
package findingstest

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// Start is the time 0 of all logs.
var Start = time.Date(2026, 1, 15, 9, 0, 0, 0, time.UTC)

// Time returns a time of the log.
func Time(at float64) time.Time { return Start.Add(time.Duration(at*1e6) * time.Microsecond) }

// Verdicts, as members of a line.
const (
	Accepted     = `"verdict":{"state":"accepted","scope":"partition","answered_by":"broker","error_code":0,"error_name":"NONE","error_message":null}`
	Refused      = `"verdict":{"state":"refused","scope":"partition","answered_by":"broker","error_code":121,"error_name":"INVALID_RECORD_STATE","error_message":null}`
	Unauthorized = `"verdict":{"state":"refused","scope":"request","answered_by":"broker","error_code":30,"error_name":"GROUP_AUTHORIZATION_FAILED","error_message":null}`
	NoAnswer     = `"verdict":{"state":"unknown","reason":"reply_lost"}`
)

// Limit is the delivery limit of all groups.
const Limit = 5

// Log is a log of any number of proxies.
type Log struct {
	Lock float64   // 10 if it is 0
	To   io.Writer // if it is set, it gets the lines at once, and the Log keeps none

	lines   []line
	numbers map[string]int
	buffer  []byte
	actors  map[Consumer]string // for speed
}

type line struct {
	at    float64
	proxy string
	text  string // with a placeholder for its number
}

const numberPlaceholder = "\x00"

func (l *Log) lock() float64 { return cmp.Or(l.Lock, 10) }

func stamp(at float64) string { return `"` + Time(at).Format(time.RFC3339Nano) + `"` }

func quote(text string) string {
	b, _ := json.Marshal(text) // a string always has a form
	return string(b)
}

func (l *Log) add(proxy, typ string, at float64, rest string) {
	when := `"event":` + stamp(at)
	if typ == event.TypeAck || typ == event.TypeSession {
		when = `"request":` + stamp(at) + `,"reply":` + stamp(at) + `,"took_ms":0.000`
	}
	var id [10]byte
	millis := Time(at).UnixMilli()
	for i := range id {
		id[i] = "0123456789ABCDEFGHJKMNPQRSTVWXYZ"[millis>>(45-5*i)&31]
	}
	one := line{at, proxy, `{"v":1,"type":"` + typ + `","id":"` + string(id[:]) + `0000000000000000","stream":{"id":"` + proxy + `/1","seq":` + numberPlaceholder +
		`},"time":{` + when + `},"proxy":{"instance":"` + proxy + `","version":"test","listener":"broker-1"},` + rest + "}\n"}
	if l.To == nil {
		l.lines = append(l.lines, one)
		return
	}
	l.buffer = l.numbered(l.buffer[:0], one)
	l.To.Write(l.buffer) // the reader reports what it lacks
}

func (l *Log) numbered(to []byte, one line) []byte {
	if l.numbers == nil {
		l.numbers = map[string]int{}
	}
	l.numbers[one.proxy]++
	before, after, _ := strings.Cut(one.text, numberPlaceholder)
	return append(fmt.Append(append(to, before...), l.numbers[one.proxy]), after...)
}

// Lines returns the lines in the order of time, each with its newline.
func (l *Log) Lines() (all []string) {
	l.numbers = nil
	slices.SortStableFunc(l.lines, func(a, b line) int { return cmp.Compare(a.at, b.at) })
	for _, one := range l.lines {
		all = append(all, string(l.numbered(nil, one)))
	}
	return all
}

// String returns the log as the text of a file.
func (l *Log) String() string { return strings.Join(l.Lines(), "") }

// Control adds a control line with these members.
func (l *Log) Control(proxy string, at float64, members string) {
	l.add(proxy, event.TypeControl, at, `"control":{`+members+`}`)
}

// Consumer is a member that works on one partition. Change the fields of a copy for another one.
type Consumer struct {
	Log                                  *Log
	Proxy, Host, Client, ID, Principal   string
	Group, Topic                         string
	Partition                            int
	WithoutTopicName, WithoutAcquireLine bool
}

// Member returns a member of the group billing behind a sidecar, on partition 0 of the topic orders.
func (l *Log) Member(proxy string) Consumer {
	return Consumer{Log: l, Proxy: proxy, Host: "127.0.0.1", Client: "worker", ID: "member-of-" + proxy, Principal: "User:billing", Group: "billing", Topic: "orders"}
}

// TopicID returns the id of a topic.
func TopicID(name string) string { return (name + "AAAAAAAAAAAAAAAAAAAAAA")[:22] }

// Line adds a line. rest has its members after "target".
func (m Consumer) Line(typ string, at float64, rest string) {
	if m.Log.actors == nil {
		m.Log.actors = map[Consumer]string{}
	}
	if m.Log.actors[m] == "" {
		m.Log.actors[m] = m.actorAndTarget()
	}
	m.Log.add(m.Proxy, typ, at, m.Log.actors[m]+rest)
}

func (m Consumer) actorAndTarget() string {
	topic := quote(m.Topic)
	if m.WithoutTopicName {
		topic = "null"
	}
	return fmt.Sprintf(`"actor":{"principal":%s,"principal_source":"sasl:SCRAM-SHA-512","verified_by":"broker","address":"%s:55832",`+
		`"address_source":"socket","claimed":{"client_id":%s,"software":"apache-kafka-java/4.4.0"},"member_id":%s},"target":{"broker_id":1,"upstream":"kafka-1.kafka:9092",`+
		`"group":%s,"topic":%s,"topic_id":%s,"topic_name_from":"metadata-cache","partition":%d},`,
		quote(m.Principal), m.Host, quote(m.Client), quote(m.ID), quote(m.Group), topic, quote(TopicID(m.Topic)), m.Partition)
}

func request(closes bool) string {
	return `"request":{"api":"ShareAcknowledge","carrier":"share_acknowledge","api_key":79,"api_version":2,"correlation_id":1418,"connection":"c-6",` +
		`"session_epoch":1414,"closes_session":` + strconv.FormatBool(closes) + `,"renew_ack":false,"decode":"exact"}`
}

// Close adds the end of the member's session.
func (m Consumer) Close(at float64, verdict string) {
	m.Line(event.TypeSession, at, request(true)+","+verdict+`,"anomalies":[]`)
}

// Claim adds an acknowledgement of records that the proxy has not seen delivered.
func (m Consumer) Claim(at float64, first, last int64, kind, verdict string) {
	m.Line(event.TypeAck, at, fmt.Sprintf(`%s,"ack":{"delivery":[],"asked":[{"first":%d,"last":%d,"type":%q}],"forwarded":"same"},%s,"anomalies":["ack_not_held"]`,
		request(false), first, last, kind, verdict))
}

// Delivery is a delivery of the offsets First to Last.
type Delivery struct {
	Consumer
	At          float64
	First, Last int64
	Count       int
	Until       float64 // end of the lock
}

// Deliver adds a delivery. markers are those of its offsets that have no record.
func (m Consumer) Deliver(at float64, first, last int64, count int, markers ...int64) *Delivery {
	d := &Delivery{m, at, first, last, count, at + m.Log.lock()}
	flagged := ""
	if len(markers) > 0 {
		flagged = `,"markers":` + strings.ReplaceAll(fmt.Sprint(markers), " ", ",")
	}
	if !m.WithoutAcquireLine {
		m.Line(event.TypeAcquire, at, fmt.Sprintf(`"lease":{"connection":"c-6","ranges":[{"first":%d,"last":%d,"count":%d}],"records":%d%s%s,"lock_timeout_ms":%.0f}`,
			first, last, count, last-first+1, flagged, d.limit(), m.Log.lock()*1000))
	}
	return d
}

// Part returns some records of the delivery.
func (d Delivery) Part(first, last int64) *Delivery {
	d.First = first
	d.Last = last
	return &d
}

func (d *Delivery) limit() string {
	if d.Count < 2 {
		return ""
	}
	return fmt.Sprintf(`,"delivery_limit":%d,"limit_source":"broker"`, Limit)
}

func (d *Delivery) held(at float64) string {
	return fmt.Sprintf(`[{"first":%d,"last":%d,"count":%d,"acquired":%s,"held_ms":%.3f,"lock_ms":%.3f}]%s`,
		d.First, d.Last, d.Count, stamp(d.At), (at-d.At)*1000, (d.Until-d.At)*1000, d.limit())
}

// Ack adds an acknowledgement of all records. members are a verdict and further members; the default is Accepted.
func (d *Delivery) Ack(at float64, kind string, members ...string) {
	d.AckEach(at, func(int64) string { return kind }, members...)
}

// AckEach is like Ack, with a type for each offset.
func (d *Delivery) AckEach(at float64, kindOf func(offset int64) string, members ...string) {
	var asked []string
	first, kind := d.First, kindOf(d.First)
	for offset := d.First + 1; offset <= d.Last+1; offset++ {
		next := ""
		if offset <= d.Last {
			next = kindOf(offset)
		}
		if next != kind {
			asked = append(asked, fmt.Sprintf(`{"first":%d,"last":%d,"type":%q}`, first, offset-1, kind))
			first = offset
			kind = next
		}
	}
	d.ack(at, `"asked":[`+strings.Join(asked, ",")+`],"forwarded":"same"`, members)
}

// Changed adds an acknowledgement whose type a policy has changed.
func (d *Delivery) Changed(at float64, asked, sent string) {
	const one = `[{"first":%d,"last":%d,"type":%q}]`
	d.ack(at, fmt.Sprintf(`"asked":`+one+`,"forwarded":`+one, d.First, d.Last, asked, d.First, d.Last, sent), nil)
}

func (d *Delivery) ack(at float64, types string, members []string) {
	if len(members) == 0 {
		members = []string{Accepted}
	}
	d.Line(event.TypeAck, at, fmt.Sprintf(`%s,"ack":{"mode":"not_observable","delivery":%s,%s,"records":%d,"lock_timeout_ms":%.0f},%s,"anomalies":[]`,
		request(false), d.held(at), types, d.Last-d.First+1, d.Log.lock()*1000, strings.Join(members, ",")))
}

// Renew adds a Renew for every half lock, up to a time.
func (d *Delivery) Renew(until float64) {
	for at := d.Until - d.Log.lock()/2; at <= until; at += d.Log.lock() / 2 {
		d.Ack(at, event.AckRenew)
		d.Until = at + d.Log.lock()
	}
}

// Lapse adds the end of the lease.
func (d *Delivery) Lapse(at float64, reason string) {
	typ, rest := event.TypeLeaseLapsed, ""
	if d.Count >= Limit && reason != event.ReasonRedelivered && reason != event.ReasonLeaderChanged {
		typ = event.TypePresumedArchived
		rest = fmt.Sprintf(`,"assumed_limit":%d`, Limit)
	}
	d.Line(typ, at, fmt.Sprintf(`"lease":{"connection":"c-6","ranges":%s,"records":%d,"reason":%q,"confidence":"inferred"%s}`, d.held(at), d.Last-d.First+1, reason, rest))
}

// Expire adds the line that a proxy writes two seconds after the end of a lock.
func (d *Delivery) Expire() { d.Lapse(d.Until+2, event.ReasonLockTimeout) }

// Letters returns the member of a line that names dead letters for all records.
func (d *Delivery) Letters() string {
	return fmt.Sprintf(`"dead_letters":[{"policy":"dlq","topic":"dlq.orders","state":"produced","payload":"full","ranges":[{"first":%d,"last":%d}]}]`, d.First, d.Last)
}
