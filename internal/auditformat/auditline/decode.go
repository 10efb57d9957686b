package auditline

import (
	"bytes"
	"strconv"
	"time"
	"unsafe"

	"github.com/segmentio/encoding/ascii"

	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// DecodeUsual decodes the two events of which a busy log consists: a plain delivery, and an acknowledgement that the broker has accepted. e must be empty, and its strings will point into the text. For all other text, it returns false and leaves e half filled: that needs a JSON decoder, which takes five times as long.
func DecodeUsual(text []byte, e *event.Event) bool {
	text = bytes.TrimSuffix(text, []byte("\n"))
	if !ascii.ValidPrint(text) || bytes.IndexByte(text, '\\') >= 0 {
		return false
	}
	d := decoder{rest: text, values: new(optionalValues)}
	e.V = int(d.int32(`{"v":`))
	e.Type = d.string(`,"type":`)
	e.ID = d.string(`,"id":`)
	e.Stream.ID = d.string(`,"stream":{"id":`)
	e.Stream.Seq = uint64(d.natural(`,"seq":`))
	switch e.Type {
	case event.TypeAcquire:
		e.Time.Event = store(&d.values.time, d.time(`},"time":{"event":`))
		d.parties(e)
		d.lease(&e.Lease)
	case event.TypeAck:
		e.Time.Request = d.time(`},"time":{"request":`)
		e.Time.Reply = store(&d.values.time, d.time(`,"reply":`))
		e.Time.TookMs = store(&d.values.tookMs, d.millis(`,"took_ms":`))
		d.parties(e)
		d.request(&e.Request)
		d.ack(&e.Ack)
		d.expect(`,"verdict":{"state":"accepted","scope":"partition","answered_by":"broker","error_code":0,"error_name":"NONE","error_message":null},"anomalies":[]`)
		e.Verdict = event.Verdict{State: event.VerdictAccepted, Scope: "partition", AnsweredBy: "broker", ErrorCode: &d.values.errorCode, ErrorName: "NONE"}
	default:
		return false
	}
	return string(d.rest) == "}"
}

// optionalValues is one allocation for the fields that an event has pointers to.
type optionalValues struct {
	time                   time.Time
	clientID               string
	tookMs                 float64
	brokerID, sessionEpoch int32
	errorCode              int16
}

func store[T any](place *T, value T) *T {
	*place = value
	return place
}

// decoder reads fields in a fixed order. The method for a value takes the text that must come before it.
type decoder struct {
	rest   []byte // nil once the text has differed
	values *optionalValues
}

func (d *decoder) parties(e *event.Event) {
	e.Proxy.Instance = d.string(`},"proxy":{"instance":`)
	e.Proxy.Version = d.string(`,"version":`)
	e.Proxy.Listener = d.string(`,"listener":`)

	actor := &e.Actor
	actor.Principal = d.string(`},"actor":{"principal":`)
	actor.PrincipalSource = d.string(`,"principal_source":`)
	if d.accept(`,"principal_claim":`) {
		actor.PrincipalClaim = d.string("")
	}
	actor.VerifiedBy = d.string(`,"verified_by":`)
	actor.Address = d.string(`,"address":`)
	actor.AddressSource = d.string(`,"address_source":`)
	d.expect(`,"claimed":{"client_id":`)
	if !d.accept("null") {
		actor.Claimed.ClientID = store(&d.values.clientID, d.string(""))
	}
	actor.Claimed.Software = d.string(`,"software":`)
	actor.MemberID = d.string(`},"member_id":`)

	target := &e.Target
	target.BrokerID = store(&d.values.brokerID, d.int32(`},"target":{"broker_id":`))
	target.Upstream = d.string(`,"upstream":`)
	target.Group = d.string(`,"group":`)
	target.Topic = d.string(`,"topic":`)
	target.TopicID = d.string(`,"topic_id":`)
	target.TopicNameFrom = d.string(`,"topic_name_from":`)
	target.Partition = d.int32(`,"partition":`)
	d.expect("}")
}

func (d *decoder) lease(l *event.Lease) {
	l.Connection = d.string(`,"lease":{"connection":`)
	d.expect(`,"ranges":[`)
	for more := true; more; more = d.accept("},") {
		l.Ranges = append(l.Ranges, d.delivery())
	}
	l.Records = event.Offset(d.natural(`}],"records":`))
	l.LockTimeoutMs = d.natural(`,"lock_timeout_ms":`)
	d.expect("}")
}

func (d *decoder) delivery() (r event.Delivery) {
	r.First = event.Offset(d.natural(`{"first":`))
	r.Last = event.Offset(d.natural(`,"last":`))
	r.Count = int(d.int32(`,"count":`))
	return r
}

func (d *decoder) request(r *event.Request) {
	r.API = d.string(`,"request":{"api":`)
	r.Carrier = d.string(`,"carrier":`)
	r.APIKey = narrow[int16](d, d.natural(`,"api_key":`))
	r.APIVersion = narrow[int16](d, d.natural(`,"api_version":`))
	r.CorrelationID = d.int32(`,"correlation_id":`)
	r.Connection = d.string(`,"connection":`)
	r.SessionEpoch = store(&d.values.sessionEpoch, d.int32(`,"session_epoch":`))
	r.Decode = d.string(`,"closes_session":false,"renew_ack":false,"decode":`)
	d.expect("}")
}

func (d *decoder) ack(a *event.Ack) {
	a.Mode = d.string(`,"ack":{"mode":`)
	d.expect(`,"delivery":[`)
	for more := true; more; more = d.accept("},") {
		r := d.delivery()
		r.Acquired = d.time(`,"acquired":`)
		r.HeldMs = d.millis(`,"held_ms":`)
		lock := d.millis(`,"lock_ms":`)
		r.LockMs = &lock
		a.Delivery = append(a.Delivery, r)
	}
	d.expect(`}],"asked":[`)
	for more := true; more; more = d.accept("},") {
		var r event.Range
		r.First = event.Offset(d.natural(`{"first":`))
		r.Last = event.Offset(d.natural(`,"last":`))
		r.Type = d.string(`,"type":`)
		a.Asked = append(a.Asked, r)
	}
	a.Forwarded.Same = true
	a.Records = event.Offset(d.natural(`}],"forwarded":"same","records":`))
	if d.accept(`,"lock_timeout_ms":`) {
		a.LockTimeoutMs = d.int32("")
	}
	d.expect("}")
}

// accept skips a text, if it comes next.
func (d *decoder) accept(text string) (ok bool) {
	d.rest, ok = cut(d.rest, text)
	return ok
}

func (d *decoder) expect(text string) { d.require(d.accept(text)) }

func (d *decoder) require(ok bool) {
	if !ok {
		d.rest = nil
	}
}

// content returns what is between the quotes of a string, and nil for null.
func (d *decoder) content(before string) []byte {
	d.expect(before)
	if !d.accept(`"`) {
		d.expect("null")
		return nil
	}
	length := bytes.IndexByte(d.rest, '"')
	if length < 0 {
		d.rest = nil
		return nil
	}
	content := d.rest[:length]
	d.rest = d.rest[length+1:]
	return content
}

func (d *decoder) string(before string) string {
	content := d.content(before)
	return unsafe.String(unsafe.SliceData(content), len(content))
}

func (d *decoder) time(before string) (at time.Time) {
	err := at.UnmarshalText(d.content(before))
	d.require(err == nil)
	return at
}

// natural reads an integer without a sign.
func (d *decoder) natural(before string) int64 {
	d.expect(before)
	n, rest, ok := integer(d.rest)
	digits := d.rest[:len(d.rest)-len(rest)]
	d.rest = rest
	hasNoSignOrLeadingZero := len(digits) == 1 || len(digits) > 1 && digits[0] >= '1'
	d.require(ok && hasNoSignOrLeadingZero)
	return n
}

func (d *decoder) int32(before string) int32 { return narrow[int32](d, d.natural(before)) }

func narrow[T int16 | int32](d *decoder, n int64) T {
	d.require(int64(T(n)) == n)
	return T(n)
}

// millis reads a number with three decimals.
func (d *decoder) millis(before string) float64 {
	const decimals = 3
	whole := d.int32(before)
	d.expect(".")
	digits := d.rest[:min(decimals, len(d.rest))]
	d.rest = d.rest[len(digits):]
	micros, err := strconv.ParseUint(string(digits), 10, 16)
	d.require(err == nil)
	return float64(int64(whole)*1000+int64(micros)) / 1000
}
