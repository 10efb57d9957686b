package line

import (
	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/policy/audit/internal/join"
	"github.com/ackproxy/ackproxy/policy/audit/internal/record"
	"github.com/ackproxy/ackproxy/policy/audit/internal/tally"
)

// requests writes a count of requests.
func (f *Formatter) requests() {
	c := &f.record.Requests
	out := &f.out
	f.beginEvent(tally.Requests, c.To, f.record.Actor.Group)
	f.beginLine(tally.Requests, 1, 1)
	f.eventTime(c.To)
	if p := c.Partition; p.Topic == (codec.UUID{}) {
		f.parties(out, nil, "")
	} else {
		f.parties(out, &record.Target{Topic: p.Topic, Partition: p.Index}, join.TopicName(f.record, p.Topic, f.lookup))
	}
	out.word(`,"requests":{"api":`, codec.Name(c.API))
	out.time(`,"from":`, c.From, &f.events)
	out.int(`,"count":`, c.Answers)
	if c.Code != 0 {
		out.int(`,"error_code":`, int64(c.Code))
		out.textOrNull(`,"error_name":`, join.ErrorName(c.Code))
	}
	if c.Message != "" {
		out.text(`,"error_message":`, c.Message)
	}
	out.bool(`,"confirmed":`, c.Confirmed)
	out.millis(`,"longest_ms":`, c.Longest)
	out.raw("}")
	f.endLine()
}
