package record

import (
	"crypto/sha256"
	"encoding/binary"
	"slices"
	"time"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/internal/wiring"
	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/audit/internal/tally"
)

// maxNamedTopics limits the topics whose names a request's record keeps.
const maxNamedTopics = 64

// Lookup has what a proxy learns while it runs.
type Lookup struct {
	TopicName    func(codec.UUID) (string, bool) // may be nil
	Limits       *policy.DeliveryLimits
	SourceTopics wiring.SourceTopics

	OmitAddresses bool // records get no client address, so neither the journal nor any line has one
}

// Name returns the name of a topic, or "".
func (l *Lookup) Name(id codec.UUID) string {
	if l.TopicName == nil {
		return ""
	}
	if name, ok := l.TopicName(id); ok {
		return name
	}
	return ""
}

// AppendRequest appends the first section of an exchange. With a lookup, the section has all that its lines need even
// if no response follows, and another run writes them.
func AppendRequest(dst []byte, o *policy.Outcome, lookup *Lookup) []byte {
	r := &o.Request
	e := encoder{dst}
	e.writeByte(byte(KindExchange))
	e.writeIdentity(r.Conn, &r.Principal, r.Software, lookup)
	e.writeNullableBytes(r.ClientID)
	e.writeNullableBytes(r.GroupID)
	e.writeNullableBytes(r.MemberID)
	e.writeTopicNamesAndLimit(r, lookup)

	e.writeByte(byte(o.Kind))
	e.writeVarint(int64(r.APIKey))
	e.writeVarint(int64(r.APIVersion))
	e.writeVarint(int64(r.CorrelationID))
	e.writeByte(byte(r.Carrier))
	e.writeVarint(int64(r.SessionEpoch))
	e.writeBool(r.RenewAck)
	e.writeByte(byte(r.Decode))
	e.writeBool(r.Problem != nil)

	if r.Problem != nil {
		e.writeString(r.Problem.Reason)
		e.writeVarint(int64(r.Problem.At))
		e.writeString(r.Problem.Field)
	}

	sum := sha256.Sum256(r.Frame)
	e.writeLength(len(r.Frame))
	e.writeRaw(sum[:])
	e.writeTime(r.Received)
	e.b = r.Topics.Store(e.b)
	e.writeLength(len(r.Held))

	for i := range r.Held {
		e.writeHeldDeliveries(r.Held[i].TopicID, r.Held[i].Partition, r.Held[i].Acquired)
	}

	e.writeDecision(o.Decision)
	e.writeDryRuns(o.Decision)
	e.writeCausesAndRules(o.Decision)
	return e.b
}

// writeTopicNamesAndLimit appends the names of the request's topics, and the delivery limit if it matters.
func (e *encoder) writeTopicNamesAndLimit(r *policy.Request, lookup *Lookup) {
	if lookup == nil {
		e.writeLength(0)
		e.writeDeliveryLimit(policy.DeliveryLimit{})
		return
	}

	countAt := len(e.b)
	e.writeByte(0)
	for topic := range r.Topics.All() {
		e.writeTopic(topic.TopicID, lookup.Name(topic.TopicID))
		e.b[countAt]++
		if e.b[countAt] == maxNamedTopics {
			break
		}
	}

	for i := range r.Held {
		if hasRedelivery(r.Held[i].Acquired) {
			e.writeDeliveryLimit(lookup.Limits.Of(string(r.GroupID)))
			return
		}
	}
	e.writeDeliveryLimit(policy.DeliveryLimit{})
}

// hasRedelivery reports whether any delivery is not the first. Only then does the delivery limit matter.
func hasRedelivery(acquired []policy.Acquisition) bool {
	for i := range acquired {
		if acquired[i].DeliveryCount >= policy.MinDeliveryLimit && acquired[i].First <= acquired[i].Last {
			return true
		}
	}
	return false
}

// AppendResponse appends the second section of an exchange. It has the decision again, because that changes if the
// request cannot be forwarded after all.
func AppendResponse(dst []byte, o *policy.Outcome) []byte {
	r := &o.Reply
	e := encoder{dst}
	e.writeByte(tagResponse)
	e.writeDecision(o.Decision)
	e.writeString(o.Note)
	e.writeByte(byte(r.State))
	e.writeTime(r.Received)
	e.writeVarint(int64(r.ErrorCode))
	e.writeString(r.ErrorMessage)
	e.writeVarint(int64(r.LockTimeoutMs))
	e.writeLength(len(r.Partitions))

	for i := range r.Partitions {
		row := &r.Partitions[i]
		e.writeTopicPartition(row.TopicID, row.Partition)
		e.writeVarint(int64(row.ErrorCode))
		e.writeString(row.ErrorMessage)
	}

	e.writeDryRuns(o.Decision)
	e.writeCausesAndRules(o.Decision)
	return e.b
}

// AppendDelivery appends a delivery, which must have at least one range.
func AppendDelivery(dst []byte, d *policy.Delivery, lookup *Lookup) []byte {
	e := encoder{dst}
	e.writeByte(byte(KindLease))
	e.writeMemberActor(d.Client, d.Group, d.Member, lookup)
	e.writeLease(d, d.Acquired[0].Acquired, lookup)
	e.writeBool(false)
	e.writeByte(0)
	if d.Throttle > 0 {
		e.writeByte(tagThrottle)
		e.writeVarint(d.Throttle.Milliseconds())
	}
	return e.b
}

// AppendLapse appends the end of leases.
func AppendLapse(dst []byte, l *policy.Lapse, at time.Time, lookup *Lookup) []byte {
	e := encoder{dst}
	e.writeByte(byte(KindLease))
	e.writeMemberActor(l.Client, l.Group, l.Member, lookup)
	e.writeLease(&l.Delivery, at, lookup)
	e.writeBool(true)
	e.writeByte(byte(l.Why))
	return e.b
}

// writeMemberActor appends the actor for a member of a client.
func (e *encoder) writeMemberActor(client *policy.Client, group, member string, lookup *Lookup) {
	e.writeIdentity(client.Conn, &client.Principal, client.Software, lookup)
	if client.ClientID == "" {
		e.writeNullableBytes(nil)
	} else {
		e.writeNonNullString(client.ClientID)
	}
	e.writeNonNullString(group)
	e.writeNonNullString(member)
}

func (e *encoder) writeLease(d *policy.Delivery, at time.Time, lookup *Lookup) {
	e.writeLength(1)
	e.writeTopic(d.TopicID, d.Topic)
	var limit policy.DeliveryLimit
	if hasRedelivery(d.Acquired) {
		limit = lookup.Limits.Of(d.Group)
	}
	e.writeDeliveryLimit(limit)

	e.writeHeldDeliveries(d.TopicID, d.Partition, d.Acquired)
	e.writeTime(at)
	e.writeLength(len(d.Markers))
	for _, offset := range d.Markers {
		e.writeVarint(offset)
	}
}

// AppendDeadLetter appends a report about dead letters.
func AppendDeadLetter(dst []byte, r *policy.DeadLetterReport, at time.Time) []byte {
	e := encoder{dst}
	e.writeByte(byte(KindDeadLetter))
	e.writeIdentity(nil, &policy.Principal{}, "", nil)
	e.writeNullableBytes(nil)
	e.writeNonNullString(r.Group)
	e.writeNonNullString(r.Member)
	e.writeLength(1)
	e.writeTopic(r.TopicID, r.SourceTopic)
	e.writeDeliveryLimit(policy.DeliveryLimit{})

	e.writeDeadLetter(&r.DeadLetter, &policy.DeadLetter{})
	e.writeTime(at)
	e.writeVarint(int64(r.DeliveryCount))
	return e.b
}

// AppendControl appends a control event.
func AppendControl(dst []byte, kind string, at time.Time, fields []byte) []byte {
	e := encoder{dst}
	e.writeByte(byte(KindControl))
	e.writeString(kind)
	e.writeTime(at)
	e.writeNullableBytes(fields)
	return e.b
}

// AppendGap appends a loss.
func AppendGap(dst []byte, g *tally.Gap, at time.Time) []byte {
	e := encoder{dst}
	e.writeByte(byte(KindGap))
	e.writeTime(at)
	e.writeString(g.Reason)
	e.writeString(g.Sink)
	e.writeString(g.Detail)
	e.writeLength(len(g.Counts))

	for _, n := range g.Counts {
		e.writeUvarint(n)
	}

	e.writeTime(g.From)
	e.writeTime(g.To)
	e.writeLength(len(g.Groups))

	for _, group := range g.Groups {
		e.writeNullableBytes(group)
	}

	e.writeBool(g.MoreGroups)
	e.writeUvarint(g.FirstSeq)
	e.writeUvarint(g.LastSeq)
	return e.b
}

// AppendLegacyLines appends an intent that consists of lines.
func AppendLegacyLines(dst, lines []byte) []byte {
	e := encoder{dst}
	e.writeByte(byte(KindLegacyLines))
	e.writeNullableBytes(lines)
	return e.b
}

// AppendOrigin appends the stream of the run that made a record. If a record has several, the first counts.
func AppendOrigin(dst []byte, stream string) []byte {
	e := encoder{dst}
	e.writeByte(tagOrigin)
	e.writeString(stream)
	return e.b
}

type encoder struct{ b []byte }

func (e *encoder) writeByte(v byte)      { e.b = append(e.b, v) }
func (e *encoder) writeRaw(v []byte)     { e.b = append(e.b, v...) }
func (e *encoder) writeUvarint(v uint64) { e.b = binary.AppendUvarint(e.b, v) }
func (e *encoder) writeVarint(v int64)   { e.b = binary.AppendVarint(e.b, v) }
func (e *encoder) writeLength(n int)     { e.writeUvarint(uint64(n)) }

// reserveBytes appends n bytes, which the caller must set.
func (e *encoder) reserveBytes(n int) []byte {
	start := len(e.b)
	e.b = slices.Grow(e.b, n)[:start+n]
	return e.b[start:]
}

func (e *encoder) writeBool(v bool) {
	if v {
		e.writeByte(1)
	} else {
		e.writeByte(0)
	}
}

func (e *encoder) writeString(s string) {
	e.writeLength(len(s))
	e.b = append(e.b, s...)
}

// writeNullableBytes appends the length plus one, so that 0 can stand for null.
func (e *encoder) writeNullableBytes(v []byte) {
	if v == nil {
		e.writeLength(0)
		return
	}
	e.writeLength(len(v) + 1)
	e.writeRaw(v)
}

func (e *encoder) writeNonNullString(s string) {
	e.writeLength(len(s) + 1)
	e.b = append(e.b, s...)
}

// writeStringUnlessRepeated appends a text that is often the same as the one before it in a list.
func (e *encoder) writeStringUnlessRepeated(s, prev string) {
	if s == prev {
		e.writeNullableBytes(nil)
	} else {
		e.writeNonNullString(s)
	}
}

func (e *encoder) writeTime(at time.Time) {
	t := NewTime(at)
	e.writeBool(t.set)
	if t.set {
		b := e.reserveBytes(16)
		binary.LittleEndian.PutUint64(b, uint64(t.wall))
		binary.LittleEndian.PutUint64(b[8:], uint64(t.monotonic))
	}
}

// writeIdentity has its size in front, so that a decoder can recognise it without reading it.
func (e *encoder) writeIdentity(c *policy.Conn, p *policy.Principal, software string, lookup *Lookup) {
	e.b = append(e.b, 0, 0, 0, 0)
	start := len(e.b)
	e.writeBool(c != nil)

	if c != nil {
		client := c.Client
		balancer := c.LoadBalancer
		if lookup != nil && lookup.OmitAddresses {
			client = ""
			balancer = ""
		}

		e.writeString(c.ID)
		e.writeString(c.Listener)
		e.writeVarint(int64(c.BrokerID))
		e.writeString(client)
		e.writeString(c.Upstream)
		e.writeString(c.Certificate)
		e.writeString(balancer)
	}

	e.writeString(p.Name)
	e.writeString(p.Source)
	e.writeString(p.VerifiedBy)
	e.writeString(p.Claim)
	e.writeString(software)
	binary.LittleEndian.PutUint32(e.b[start-4:], uint32(len(e.b)-start))
}

func (e *encoder) writeTopic(id codec.UUID, name string) {
	e.writeRaw(id[:])
	e.writeString(name)
}

func (e *encoder) writeDeliveryLimit(l policy.DeliveryLimit) {
	e.writeVarint(int64(l.Count))
	e.writeString(string(l.Source))
}

func (e *encoder) writeTopicPartition(topic codec.UUID, partition int32) {
	e.writeRaw(topic[:])
	e.writeVarint(int64(partition))
}

func (e *encoder) writeHeldDeliveries(topic codec.UUID, partition int32, acquired []policy.Acquisition) {
	e.writeTopicPartition(topic, partition)
	e.writeLength(len(acquired))
	for i := range acquired {
		a := &acquired[i]
		e.writeVarint(a.First)
		e.writeVarint(a.Last)
		e.writeVarint(int64(a.DeliveryCount))
		e.writeTime(a.Acquired)
		e.writeBool(a.Dense)
		e.writeBool(!a.LockUntil.IsZero())
		if !a.LockUntil.IsZero() {
			e.writeVarint(int64(a.LockUntil.Sub(a.Acquired)))
		}
	}
}
