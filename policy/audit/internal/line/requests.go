package line

import (
	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/policy/audit/internal/join"
	"github.com/ackproxy/ackproxy/policy/audit/internal/record"
	"github.com/ackproxy/ackproxy/policy/audit/internal/tally"
)

// writeRequestCountEvent writes a count of requests.
func (f *Formatter) writeRequestCountEvent() {
	c := &f.record.Requests
	out := &f.out
	f.beginEvent(tally.Requests, c.To, f.record.Actor.Group)
	f.beginLine(tally.Requests, 1, 1)
	f.writeEventTime(c.To)

	if p := c.Partition; p.Topic == (codec.UUID{}) {
		f.writeProxyActorTarget(out, nil, "")
	} else {
		f.writeProxyActorTarget(out, &record.Target{Topic: p.Topic, Partition: p.Index},
			join.TopicName(f.record, p.Topic, f.lookup))
	}

	out.writeUnescapedString(`,"requests":{"api":`, codec.Name(c.API))
	out.writeTime(`,"from":`, c.From, &f.eventTimes)
	out.writeInt(`,"count":`, c.Responses)

	if c.Code != 0 {
		out.writeInt(`,"error_code":`, int64(c.Code))
		out.writeStringOrNull(`,"error_name":`, join.ErrorName(c.Code))
	}
	if c.Message != "" {
		out.writeString(`,"error_message":`, c.Message)
	}

	out.writeBool(`,"confirmed":`, c.Confirmed)
	out.writeMillis(`,"longest_ms":`, c.MaxLatency)
	out.writeRaw("}")
	f.endLine()
}
