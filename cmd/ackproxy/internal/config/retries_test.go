package config

import (
	"testing"

	"github.com/ackproxy/ackproxy/policy/dlq"
)

func TestMayScheduleFor(t *testing.T) {
	const toSource = `"retry": {"to": "source"}`
	for _, c := range []struct {
		settings, dlqTopic string
		want               bool
	}{
		{`"infer": true`, "dlq.orders", false},
		{toSource, "dlq.orders", true},
		{toSource, "orders-dlt", false},
		{toSource + `, "topic": "dlq.{group}.{topic}"`, "dlq.billing.orders", true},
		{toSource + `, "rules": [{"match": {"topic": "mail"}, "retry": false}]`, "dlq.mail", false},
		{toSource + `, "rules": [{"match": {"group": "mail"}, "retry": false}]`, "dlq.mail", true},
		{`"rules": [{"match": {"topic": "orders", "group": "bill*"}, ` + toSource + `}]`, "dlq.orders", true},
		{`"rules": [{"match": {"topic": "orders", "group": "bill*"}, ` + toSource + `}]`, "dlq.mail", false},
	} {
		parsed, err := dlq.Parse([]byte(`{"cluster": {"bootstrap": ["kafka:9092"]}, ` + c.settings + `}`))
		if err != nil {
			t.Fatal(err)
		}
		if got := MayScheduleFor(&parsed, c.dlqTopic); got != c.want {
			t.Errorf("%s with %s: got %v, want %v", c.dlqTopic, c.settings, got, c.want)
		}
	}
}
