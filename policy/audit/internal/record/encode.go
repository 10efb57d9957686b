package record

import (
	"crypto/sha256"
	"encoding/binary"
	"slices"
	"time"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/audit/internal/tally"
)

// maxNamedTopics limits the topics whose names a request's record keeps.
const maxNamedTopics = 64

// Lookup has what a proxy learns while it runs.
type Lookup struct {
	TopicName func(codec.UUID) (string, bool) // may be nil
	Limits    *policy.DeliveryLimits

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
// if no answer follows, and another run writes them.
func AppendRequest(dst []byte, o *policy.Outcome, lookup *Lookup) []byte {
	r := &o.Request
	e := encoder{dst}
	e.byte(byte(KindExchange))
	e.identity(r.Conn, &r.Principal, r.Software, lookup)
	e.nullable(r.ClientID)
	e.nullable(r.GroupID)
	e.nullable(r.MemberID)
	e.known(r, lookup)

	e.byte(byte(o.Kind))
	e.int(int64(r.APIKey))
	e.int(int64(r.APIVersion))
	e.int(int64(r.CorrelationID))
	e.byte(byte(r.Carrier))
	e.int(int64(r.SessionEpoch))
	e.bool(r.RenewAck)
	e.byte(byte(r.Decode))
	e.bool(r.Problem != nil)
	if r.Problem != nil {
		e.string(r.Problem.Reason)
		e.int(int64(r.Problem.At))
		e.string(r.Problem.Field)
	}
	sum := sha256.Sum256(r.Frame)
	e.count(len(r.Frame))
	e.raw(sum[:])
	e.time(r.Received)
	e.b = r.Topics.Store(e.b)
	e.count(len(r.Held))
	for i := range r.Held {
		e.held(r.Held[i].TopicID, r.Held[i].Partition, r.Held[i].Acquired)
	}
	e.decision(o.Decision)
	e.dryRuns(o.Decision)
	e.facts(o.Decision)
	return e.b
}

// known appends the names of the request's topics, and the delivery limit if it matters.
func (e *encoder) known(r *policy.Request, lookup *Lookup) {
	if lookup == nil {
		e.count(0)
		e.limit(policy.DeliveryLimit{})
		return
	}
	countAt := len(e.b)
	e.byte(0)
	for topic := range r.Topics.All() {
		e.topic(topic.TopicID, lookup.Name(topic.TopicID))
		e.b[countAt]++
		if e.b[countAt] == maxNamedTopics {
			break
		}
	}
	for i := range r.Held {
		if redelivered(r.Held[i].Acquired) {
			e.limit(lookup.Limits.Of(string(r.GroupID)))
			return
		}
	}
	e.limit(policy.DeliveryLimit{})
}

// redelivered reports whether any delivery is not the first. Only then does the delivery limit matter.
func redelivered(all []policy.Acquisition) bool {
	for i := range all {
		if all[i].DeliveryCount >= policy.MinDeliveryLimit && all[i].First <= all[i].Last {
			return true
		}
	}
	return false
}

// AppendAnswer appends the second section of an exchange. It has the decision again, because that changes if the
// request cannot be forwarded after all.
func AppendAnswer(dst []byte, o *policy.Outcome) []byte {
	r := &o.Reply
	e := encoder{dst}
	e.byte(tagAnswer)
	e.decision(o.Decision)
	e.string(o.Note)
	e.byte(byte(r.State))
	e.time(r.Received)
	e.int(int64(r.ErrorCode))
	e.string(r.ErrorMessage)
	e.int(int64(r.LockTimeoutMs))
	e.count(len(r.Partitions))
	for i := range r.Partitions {
		row := &r.Partitions[i]
		e.target(row.TopicID, row.Partition)
		e.int(int64(row.ErrorCode))
		e.string(row.ErrorMessage)
	}
	e.dryRuns(o.Decision)
	e.facts(o.Decision)
	return e.b
}

// AppendDelivery appends a delivery, which must have at least one range.
func AppendDelivery(dst []byte, d *policy.Delivery, lookup *Lookup) []byte {
	e := encoder{dst}
	e.byte(byte(KindLease))
	e.member(d.Client, d.Group, d.Member, lookup)
	e.lease(d, d.Acquired[0].Acquired, lookup)
	e.bool(false)
	e.byte(0)
	if d.Throttle > 0 {
		e.byte(tagThrottle)
		e.int(d.Throttle.Milliseconds())
	}
	return e.b
}

// AppendLapse appends the end of leases.
func AppendLapse(dst []byte, l *policy.Lapse, at time.Time, lookup *Lookup) []byte {
	e := encoder{dst}
	e.byte(byte(KindLease))
	e.member(l.Client, l.Group, l.Member, lookup)
	e.lease(&l.Delivery, at, lookup)
	e.bool(true)
	e.byte(byte(l.Why))
	return e.b
}

// member appends the actor for a member of a client.
func (e *encoder) member(client *policy.Client, group, member string, lookup *Lookup) {
	e.identity(client.Conn, &client.Principal, client.Software, lookup)
	if client.ClientID == "" {
		e.nullable(nil)
	} else {
		e.notNull(client.ClientID)
	}
	e.notNull(group)
	e.notNull(member)
}

func (e *encoder) lease(d *policy.Delivery, at time.Time, lookup *Lookup) {
	e.count(1)
	e.topic(d.TopicID, d.Topic)
	var limit policy.DeliveryLimit
	if redelivered(d.Acquired) {
		limit = lookup.Limits.Of(d.Group)
	}
	e.limit(limit)

	e.held(d.TopicID, d.Partition, d.Acquired)
	e.time(at)
	e.count(len(d.Markers))
	for _, offset := range d.Markers {
		e.int(offset)
	}
}

// AppendDeadLetter appends a report about dead letters.
func AppendDeadLetter(dst []byte, r *policy.DeadLetterReport, at time.Time) []byte {
	e := encoder{dst}
	e.byte(byte(KindDeadLetter))
	e.identity(nil, &policy.Principal{}, "", nil)
	e.nullable(nil)
	e.notNull(r.Group)
	e.notNull(r.Member)
	e.count(1)
	e.topic(r.TopicID, r.SourceTopic)
	e.limit(policy.DeliveryLimit{})

	e.letter(&r.DeadLetter, &policy.DeadLetter{})
	e.time(at)
	e.int(int64(r.DeliveryCount))
	return e.b
}

// AppendControl appends a control event.
func AppendControl(dst []byte, kind string, at time.Time, members []byte) []byte {
	e := encoder{dst}
	e.byte(byte(KindControl))
	e.string(kind)
	e.time(at)
	e.nullable(members)
	return e.b
}

// AppendGap appends a loss.
func AppendGap(dst []byte, g *tally.Gap, at time.Time) []byte {
	e := encoder{dst}
	e.byte(byte(KindGap))
	e.time(at)
	e.string(g.Reason)
	e.string(g.Sink)
	e.string(g.Detail)
	e.count(len(g.Counts))
	for _, n := range g.Counts {
		e.uint(n)
	}
	e.time(g.From)
	e.time(g.To)
	e.count(len(g.Groups))
	for _, group := range g.Groups {
		e.nullable(group)
	}
	e.bool(g.MoreGroups)
	e.uint(g.FirstSeq)
	e.uint(g.LastSeq)
	return e.b
}

// AppendLines appends an intent that consists of lines.
func AppendLines(dst, lines []byte) []byte {
	e := encoder{dst}
	e.byte(byte(KindLines))
	e.nullable(lines)
	return e.b
}

// AppendOrigin appends the stream of the run that made a record. If a record has several, the first counts.
func AppendOrigin(dst []byte, stream string) []byte {
	e := encoder{dst}
	e.byte(tagOrigin)
	e.string(stream)
	return e.b
}

type encoder struct{ b []byte }

func (e *encoder) byte(v byte)   { e.b = append(e.b, v) }
func (e *encoder) raw(v []byte)  { e.b = append(e.b, v...) }
func (e *encoder) uint(v uint64) { e.b = binary.AppendUvarint(e.b, v) }
func (e *encoder) int(v int64)   { e.b = binary.AppendVarint(e.b, v) }
func (e *encoder) count(n int)   { e.uint(uint64(n)) }

// fixed appends n bytes, which the caller must set.
func (e *encoder) fixed(n int) []byte {
	start := len(e.b)
	e.b = slices.Grow(e.b, n)[:start+n]
	return e.b[start:]
}

func (e *encoder) bool(v bool) {
	if v {
		e.byte(1)
	} else {
		e.byte(0)
	}
}

func (e *encoder) string(s string) {
	e.count(len(s))
	e.b = append(e.b, s...)
}

// nullable appends the length plus one, so that 0 can stand for null.
func (e *encoder) nullable(v []byte) {
	if v == nil {
		e.count(0)
		return
	}
	e.count(len(v) + 1)
	e.raw(v)
}

func (e *encoder) notNull(s string) {
	e.count(len(s) + 1)
	e.b = append(e.b, s...)
}

// repeated appends a text that is often the same as the one before it in a list.
func (e *encoder) repeated(s, before string) {
	if s == before {
		e.nullable(nil)
	} else {
		e.notNull(s)
	}
}

func (e *encoder) time(at time.Time) {
	t := TimeOf(at)
	e.bool(t.set)
	if t.set {
		b := e.fixed(16)
		binary.LittleEndian.PutUint64(b, uint64(t.wall))
		binary.LittleEndian.PutUint64(b[8:], uint64(t.steady))
	}
}

// identity has its size in front, so that a decoder can recognise it without reading it.
func (e *encoder) identity(c *policy.Conn, p *policy.Principal, software string, lookup *Lookup) {
	e.b = append(e.b, 0, 0, 0, 0)
	start := len(e.b)
	e.bool(c != nil)
	if c != nil {
		client := c.Client
		balancer := c.LoadBalancer
		if lookup != nil && lookup.OmitAddresses {
			client = ""
			balancer = ""
		}
		e.string(c.ID)
		e.string(c.Listener)
		e.int(int64(c.BrokerID))
		e.string(client)
		e.string(c.Upstream)
		e.string(c.Certificate)
		e.string(balancer)
	}
	e.string(p.Name)
	e.string(p.Source)
	e.string(p.VerifiedBy)
	e.string(p.Claim)
	e.string(software)
	binary.LittleEndian.PutUint32(e.b[start-4:], uint32(len(e.b)-start))
}

func (e *encoder) topic(id codec.UUID, name string) {
	e.raw(id[:])
	e.string(name)
}

func (e *encoder) limit(l policy.DeliveryLimit) {
	e.int(int64(l.Count))
	e.string(string(l.Source))
}

func (e *encoder) target(topic codec.UUID, partition int32) {
	e.raw(topic[:])
	e.int(int64(partition))
}

func (e *encoder) held(topic codec.UUID, partition int32, all []policy.Acquisition) {
	e.target(topic, partition)
	e.count(len(all))
	for i := range all {
		a := &all[i]
		e.int(a.First)
		e.int(a.Last)
		e.int(int64(a.DeliveryCount))
		e.time(a.Acquired)
		e.bool(a.Dense)
		e.bool(!a.LockUntil.IsZero())
		if !a.LockUntil.IsZero() {
			e.int(int64(a.LockUntil.Sub(a.Acquired)))
		}
	}
}
