package page

import (
	"fmt"
	"math"
	"time"

	"github.com/ackproxy/ackproxy/internal/testkit/registrytest"
	"github.com/ackproxy/ackproxy/policy/dlq/letter"
)

// The branches of the union have the same fields, so only their names tell them apart.
const orderSchema = `{"type": "record", "name": "Order", "namespace": "shop", "fields": [
	{"name": "order", "type": "int"},
	{"name": "customer", "type": {"type": "record", "name": "Customer", "fields": [{"name": "id", "type": "string"}]}},
	{"name": "postcode", "type": "string"},
	{"name": "ledger_entry", "type": "long"},
	{"name": "payment", "type": [
		{"type": "record", "name": "Charge", "fields": [{"name": "cents", "type": "int"}]},
		{"type": "record", "name": "Refund", "fields": [{"name": "cents", "type": "int"}]}]}]}`

// ledgerEntry is the first whole number that JavaScript rounds.
const ledgerEntry int64 = 1<<53 + 1

func encodeOrder(schema registrytest.Avro, number int, postcode string) []byte {
	return schema.Encode(newOrder(number, postcode))
}

func newOrder(number int, postcode string) map[string]any {
	return map[string]any{
		"order":        int32(number),
		"customer":     map[string]any{"id": fmt.Sprint("cus_", 1000+number%97)},
		"postcode":     postcode,
		"ledger_entry": ledgerEntry,
		"payment":      map[string]any{"shop.Refund": map[string]any{"cents": int32(4990)}},
	}
}

// writeBadDay writes the dead letters of a day: 212 open, 3 unconfirmed and 12 scheduled ones, in five causes.
func (s *shop) writeBadDay() {
	hoursAgo := func(hours float64) time.Time { return time.Now().Add(-time.Duration(hours * float64(time.Hour))) }
	var letters []letter.Letter
	add := func(dead letter.Letter, topic, group string, at time.Time) {
		dead.Topic = topic
		dead.Group = group
		dead.ClientID = group + "-worker-2"
		dead.Time = at
		letters = append(letters, dead)
	}

	for i := range 164 {
		dead := failedOrder(47_100+3*i, fmt.Sprintf("payment provider answered 503 after %d ms", 900+i*37%2000))
		dead.Reason = letter.ReleaseAtLimit
		dead.DeliveryCount = 5
		add(dead, "payments", "billing", hoursAgo(6-math.Asin(float64(i)/82-1)))
	}
	for i := range 7 {
		add(failedOrder(46_020+41*i, cardExpired), "payments", "billing", hoursAgo(21-2.9*float64(i)))
	}
	schema := s.registry.AddAvro(orderSchema)
	for i := range 41 {
		number := 48_213 - 7*(40-i)
		postcode := fmt.Sprint(10_115 + (40-i)*13)[1:]
		dead := failedOrder(number, fmt.Sprintf("postcode %s is not valid for this country", postcode))
		dead.Source.Value = encodeOrder(schema, number, postcode)
		add(dead, "orders", "shipping", hoursAgo(0.3+math.Pow(float64(40-i), 1.6)/24))
	}
	for i := range 3 {
		dead := failedOrder(47_850+19*i, "")
		dead.Reason = letter.LockExpiredAtLimit
		dead.DeliveryCount = 2
		dead.LimitUnknown = true
		add(dead, "orders", "invoices", hoursAgo(11-float64(i)))
	}
	for i := range 12 {
		dead := failedOrder(48_190+i, "the mail server is busy, try again later")
		dead.Retry = &letter.Retry{Due: time.Now().Add(time.Hour)}
		add(dead, "emails", "mailer", hoursAgo(1.3-0.1*float64(i)))
	}
	s.write(letters...)
}
