package record

import (
	"time"

	"github.com/ackproxy/ackproxy/internal/wiring/requestcount"
	"github.com/ackproxy/ackproxy/policy"
)

// AppendRequests appends a count of requests.
func AppendRequests(dst []byte, c *requestcount.Count, lookup *Lookup) []byte {
	e := encoder{dst}
	e.writeByte(byte(KindRequests))
	e.writeIdentity(c.Client.Conn, &c.Client.Principal, c.Client.Software, lookup)

	for _, name := range [...]string{c.Client.ClientID, c.Group, c.Member} {
		e.writeStringUnlessRepeated(name, "") // null if it is empty
	}

	e.writeLength(1)
	e.writeTopic(c.Partition.Topic, lookup.Name(c.Partition.Topic))
	e.writeDeliveryLimit(policy.DeliveryLimit{})

	e.writeTopicPartition(c.Partition.Topic, c.Partition.Index)
	e.writeVarint(int64(c.API))
	e.writeVarint(int64(c.Code))
	e.writeBool(c.Confirmed)
	e.writeString(c.Message)
	e.writeTime(c.From)
	e.writeTime(c.To)
	e.writeVarint(c.Responses)
	e.writeVarint(int64(c.MaxLatency))
	return e.b
}

func (d *Decoder) readRequestCount(c *requestcount.Count) {
	c.Partition.Topic = d.readUUID()
	c.Partition.Index = int32(d.readVarint())
	c.API = int16(d.readVarint())
	c.Code = int16(d.readVarint())
	c.Confirmed = d.readBool()
	c.Message = d.readCopiedString()
	c.From = d.readTime().Wall()
	c.To = d.readTime().Wall()
	c.Responses = d.readVarint()
	c.MaxLatency = time.Duration(d.readVarint())
}
