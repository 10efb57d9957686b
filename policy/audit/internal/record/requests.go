package record

import (
	"time"

	"github.com/ackproxy/ackproxy/internal/wiring/requestcount"
	"github.com/ackproxy/ackproxy/policy"
)

// AppendRequests appends a count of requests.
func AppendRequests(dst []byte, c *requestcount.Count, lookup *Lookup) []byte {
	e := encoder{dst}
	e.byte(byte(KindRequests))
	e.identity(c.Client.Conn, &c.Client.Principal, c.Client.Software, lookup)
	for _, name := range [...]string{c.Client.ClientID, c.Group, c.Member} {
		e.repeated(name, "") // null if it is empty
	}
	e.count(1)
	e.topic(c.Partition.Topic, lookup.Name(c.Partition.Topic))
	e.limit(policy.DeliveryLimit{})

	e.target(c.Partition.Topic, c.Partition.Index)
	e.int(int64(c.API))
	e.int(int64(c.Code))
	e.bool(c.Confirmed)
	e.string(c.Message)
	e.time(c.From)
	e.time(c.To)
	e.int(c.Answers)
	e.int(int64(c.Longest))
	return e.b
}

func (d *Decoder) requests(c *requestcount.Count) {
	c.Partition.Topic = d.uuid()
	c.Partition.Index = int32(d.int())
	c.API = int16(d.int())
	c.Code = int16(d.int())
	c.Confirmed = d.bool()
	c.Message = d.copied()
	c.From = d.time().Wall()
	c.To = d.time().Wall()
	c.Answers = d.int()
	c.Longest = time.Duration(d.int())
}
