package logtest

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// Delivery is a delivery of the offsets First to Last.
type Delivery struct {
	Consumer
	At          float64
	First, Last int64
	Count       int
	Until       float64 // end of the lock

	responseSeconds float64 // how long the broker takes to answer
}

// Deliver adds a delivery. markers are the offsets that have no record.
func (c Consumer) Deliver(at float64, first, last int64, count int, markers ...int64) *Delivery {
	d := &Delivery{Consumer: c, At: at, First: first, Last: last, Count: count, Until: at + c.lockSeconds()}
	flagged := ""
	if len(markers) > 0 {
		flagged = `,"markers":` + strings.ReplaceAll(fmt.Sprint(markers), " ", ",")
	}
	if !c.WithoutAcquireLine {
		c.Line(event.TypeAcquire, at,
			fmt.Sprintf(`"lease":{"connection":"c-6","ranges":[{"first":%d,"last":%d,"count":%d}],"records":%d%s%s,"lock_timeout_ms":%.0f}`,
				first, last, count, last-first+1, flagged, d.deliveryLimitJSON(), c.lockSeconds()*1000))
	}
	return d
}

// Part returns some records of the delivery.
func (d Delivery) Part(first, last int64) *Delivery {
	d.First = first
	d.Last = last
	return &d
}

func (d *Delivery) deliveryLimitJSON() string {
	if d.Count < 2 || (d.omitsUsualLimit && d.Limit == 0) {
		return ""
	}
	return fmt.Sprintf(`,"delivery_limit":%d,"limit_source":%q`, d.deliveryLimit(),
		cmp.Or(d.LimitSource, event.LimitFromBroker))
}

func (d *Delivery) heldRangesJSON(at float64) string {
	return fmt.Sprintf(`[{"first":%d,"last":%d,"count":%d,"acquired":%s,"held_ms":%.3f,"lock_ms":%.3f}]%s`,
		d.First, d.Last, d.Count, d.Stamp(d.At), (at-d.At)*1000, (d.Until-d.At)*1000, d.deliveryLimitJSON())
}

// Ack adds an acknowledgement of all records. fields are a verdict and further fields; the default is Accepted.
func (d *Delivery) Ack(at float64, kind string, fields ...string) {
	d.addAckEvent(at,
		fmt.Sprintf(`"asked":[{"first":%d,"last":%d,"type":%q}],"forwarded":"same"`, d.First, d.Last, kind), fields)
	applied := len(fields) == 0 || fields[0] == Accepted
	if d.infersEnds && kind == event.AckRelease && applied && d.Count >= d.deliveryLimit() {
		d.Lapse(at, event.ReasonReleased)
	}
}

// AckEach is like Ack, with a type for each offset.
func (d *Delivery) AckEach(at float64, kindOf func(offset int64) string, fields ...string) {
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

	d.addAckEvent(at, `"asked":[`+strings.Join(asked, ",")+`],"forwarded":"same"`, fields)
}

// Changed adds an acknowledgement whose type a policy has changed.
func (d *Delivery) Changed(at float64, asked, sent string) {
	const one = `[{"first":%d,"last":%d,"type":%q}]`
	d.addAckEvent(at, fmt.Sprintf(`"asked":`+one+`,"forwarded":`+one, d.First, d.Last, asked, d.First, d.Last, sent),
		nil)
}

func (d *Delivery) addAckEvent(at float64, types string, fields []string) {
	if len(fields) == 0 {
		fields = []string{Accepted}
	}
	rest := strings.Join(fields, ",")
	if !strings.Contains(rest, `"anomalies":`) {
		rest += `,"anomalies":[]`
	}
	d.addMemberEvent(event.TypeAck, at, d.responseSeconds,
		fmt.Sprintf(`%s,"ack":{"mode":"not_observable","delivery":%s,%s,"records":%d,"lock_timeout_ms":%.0f},%s`,
			d.requestJSON(at, d.First/10, false), d.heldRangesJSON(at), types, d.Last-d.First+1,
			d.lockSeconds()*1000, rest))
}

// Renew adds a Renew for every half lock, up to a time.
func (d *Delivery) Renew(until float64) {
	for at := d.Until - d.lockSeconds()/2; at <= until; at += d.lockSeconds() / 2 {
		d.Ack(at, event.AckRenew)
		d.Until = at + d.lockSeconds()
	}
}

// RenewAt adds one Renew, for a lock that the member has kept alive so far.
func (d Delivery) RenewAt(at float64, verdict string) {
	d.Until = at + d.lockSeconds()/2
	d.Ack(at, event.AckRenew, verdict)
}

// Lapse adds the end of the lease.
func (d *Delivery) Lapse(at float64, reason string) {
	typ := event.TypeLeaseLapsed
	rest := ""
	if d.Count >= d.deliveryLimit() && reason != event.ReasonRedelivered && reason != event.ReasonLeaderChanged {
		typ = event.TypePresumedArchived
		rest = fmt.Sprintf(`,"assumed_limit":%d`, d.deliveryLimit())
	}
	d.Line(typ, at,
		fmt.Sprintf(`"lease":{"connection":"c-6","ranges":%s,"records":%d,"reason":%q,"confidence":"inferred"%s}`,
			d.heldRangesJSON(at), d.Last-d.First+1, reason, rest))
}

// Expire adds the event that a proxy writes two seconds after the end of a lock.
func (d *Delivery) Expire() { d.Lapse(d.Until+2, event.ReasonLockTimeout) }

// Letters returns the JSON field that names dead letters for all records.
func (d *Delivery) Letters() string {
	return Letters(d.First, d.Last, "")
}

// LettersOfRound is Letters for copies that a scheduled retry has sent.
func (d *Delivery) LettersOfRound() string {
	return strings.Replace(d.Letters(), `"ranges"`, `"failed_round":true,"ranges"`, 1)
}

// Letters returns the JSON field that names dead letters. With a reason, they lack their payload.
func Letters(first, last int64, reason string) string {
	payload := `"full"`
	if reason != "" {
		payload = fmt.Sprintf(`"unavailable","payload_reason":%q`, reason)
	}
	return fmt.Sprintf(`"dead_letters":[{"policy":"dlq","topic":"dlq.orders","state":"produced","payload":%s,"ranges":[{"first":%d,"last":%d}]}]`,
		payload, first, last)
}

// AnsweredAfter returns a copy whose acknowledgements take the broker so many seconds.
func (d *Delivery) AnsweredAfter(seconds float64) *Delivery {
	slow := *d
	slow.responseSeconds = seconds
	return &slow
}
