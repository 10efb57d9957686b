package findings

import (
	"cmp"
	"hash/maphash"
	"slices"
	"strings"

	"github.com/ackproxy/ackproxy/internal/inspect/coverage"
	"github.com/ackproxy/ackproxy/internal/inspect/story"
	"github.com/ackproxy/ackproxy/internal/ranges"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// The things in this file are created only for lines that name a delivery, or a dead letter of ours. So nothing that a
// client merely claims takes memory, or appears in a report.

// group is a share group.
type group struct {
	name         string
	topics       map[string]*topic // by id
	highestCount int               // of any delivery
}

// topic is a topic in a group.
type topic struct {
	group    *group
	id, name string
	lock     int64 // of the latest delivery that states one
	lockAt   int64
	periods  periods
	late     []*lateBatch     // the latest ones
	firstAt  int64            // time of its first line
	spools   map[string]spool // by proxy

	// total has the sum of its members' series, in intervals that stay short however many those are.
	total             series
	width, totalWidth int64 // of the intervals of those series, and of total
	// ongoing keeps the healthy time before a change, once that has left Options.Window.
	ongoing map[changeKey]change

	announced     bool // it has share.acquire lines
	blind         bool // it has acknowledgements from a log without deliveries
	acksOnly      bool // it has some from a log that shows no delivery without an acknowledgement
	limitKnown    bool // a line has the delivery limit from the brokers
	refusal       refusal
	letterFailure letterFailure
}

func (t *topic) title() string { return cmp.Or(t.name, t.id) }

type partitionKey struct {
	group, topicID string
	index          int32
}

func keyOf(t *event.Target) partitionKey { return partitionKey{t.Group, t.TopicID, t.Partition} }

// partition is a partition in a group.
type partition struct {
	topic  *topic
	index  int32
	serial int // orders the series of a member

	history ranges.Map[history]
	markers ranges.Set // offsets without a record

	redeliveredMarker *redeliveredMarker // nil if there was none
	letters           ranges.Map[letter]
	// released has the records whose latest delivery was released. Such a delivery needs no part.
	released ranges.Map[pending]

	bursts     []burst // oldest first
	usualPause int64   // those up to this length were so many that they had to make room

	forgottenBelow int64 // the history of lower offsets had to make room
	unmarkedBelow  int64 // so had their markers and letters

	logBegins    int64 // one more than the lowest offset whose first share.acquire was read, also before the period
	laterBegins  int64 // the same, for those after the period
	highest      int64 // offset that was delivered
	advanced     int64 // the latest first delivery of a record
	lastDelivery int64
	lastAccept   int64
	lastLine     int64
}

// floor returns the lowest offset about which nothing was forgotten.
func (p *partition) floor() int64 { return max(p.forgottenBelow, p.unmarkedBelow) }

func (p *partition) record(offset int64) *Record { return &Record{p.topic.title(), p.index, offset} }

type clientKey struct{ group, proxy, id string }

// client is a client id behind a proxy.
type client struct {
	clientKey
	periods periods
}

// memberKey has the principal, because anybody can claim a member id.
type memberKey struct{ group, stream, id, clientID, principal string }

// member is a member of a group, as one process of a proxy saw it.
type member struct {
	memberKey
	client  *client
	origin  *stream
	host    string
	library library
	routes  []route

	batches []*batch  // that still have parts, by the time of their delivery
	series  []*series // one for each partition, by its serial

	latestAcks   map[*partition]sessionAck
	settledRenew *settledRenew // nil unless it still works on a record that a policy has settled

	firstSeen, lastSeen int64
	lastAnswer          int64 // when it last acknowledged a record, in time or not
	closedAt            int64 // when it last closed a session
	leftAt              int64 // when it last lost a connection while it held records
}

func (m *member) worksOn(t *topic) bool {
	return slices.ContainsFunc(m.series, func(s *series) bool { return s.topic == t })
}

func compareMembers(a, b *member) int {
	return cmp.Or(
		strings.Compare(a.group, b.group),
		strings.Compare(a.client.proxy, b.client.proxy),
		strings.Compare(a.client.id, b.client.id),
		cmp.Compare(a.firstSeen, b.firstSeen),
		strings.Compare(a.id, b.id),
		strings.Compare(a.stream, b.stream),
		strings.Compare(a.principal, b.principal),
	)
}

// others stands for the ids of members and clients beyond the limits.
const others = "(others)"

// partitionOf returns the partition of a line, or nil if there are too many.
func (a *Analyzer) partitionOf(e *story.Event) *partition {
	p := a.partitions[keyOf(&e.Target)]
	if p == nil {
		if len(a.partitions) >= a.limits.partitions {
			a.dropped.add(e.At().UnixMicro(), &a.dropped.lines, 1)
			return nil
		}
		t := a.topicOf(&e.Target)
		a.serial++
		p = &partition{topic: t, index: e.Target.Partition, serial: a.serial, highest: -1}
		a.partitions[partitionKey{t.group.name, t.id, p.index}] = p
	}
	if p.topic.name == "" {
		p.topic.name = strings.Clone(e.Target.Topic)
	}
	p.topic.firstAt = earliest(p.topic.firstAt, e.At().UnixMicro())
	p.lastLine = max(p.lastLine, e.At().UnixMicro())
	return p
}

func (a *Analyzer) topicOf(target *event.Target) *topic {
	g := a.groups[target.Group]
	if g == nil {
		g = &group{name: strings.Clone(target.Group), topics: map[string]*topic{}}
		a.groups[g.name] = g
	}
	t := g.topics[target.TopicID]
	if t == nil {
		t = &topic{group: g, id: strings.Clone(target.TopicID), width: second, totalWidth: second, ongoing: map[changeKey]change{}, spools: map[string]spool{}}
		g.topics[t.id] = t
	}
	return t
}

func memberKeyOf(e *story.Event) memberKey {
	key := memberKey{group: e.Target.Group, stream: e.Origin(), id: e.Actor.MemberID, principal: e.Actor.Principal}
	if id := e.Actor.Claimed.ClientID; id != nil {
		key.clientID = *id
	}
	return key
}

// memberOf returns the member of a line, or nil if there are far too many. Beyond the limit, the new members of a client
// share one entry, and beyond one and a half times the limit, those of a proxy do.
func (a *Analyzer) memberOf(e *story.Event) *member {
	key := memberKeyOf(e)
	m := a.members[key]
	if m == nil && len(a.members) >= a.limits.members {
		key.id = others
		m = a.members[key]
	}
	if m == nil && len(a.members) >= a.limits.members*3/2 {
		key.clientID = others
		m = a.members[key]
	}
	at := e.At().UnixMicro()
	if m == nil {
		origin := a.streamOf(key.stream)
		if origin == nil || len(a.members) >= a.limits.members*2 {
			a.dropped.add(at, &a.dropped.lines, 1)
			return nil
		}
		m = a.newMember(key, origin, e.Actor.Address)
		m.firstSeen = at
		m.library = libraryOf(e.Actor.Claimed.Software)
	}
	m.firstSeen = min(m.firstSeen, at)
	m.lastSeen = max(m.lastSeen, at)
	return m
}

func (a *Analyzer) newMember(key memberKey, origin *stream, address string) *member {
	key = memberKey{strings.Clone(key.group), origin.id, strings.Clone(key.id), strings.Clone(key.clientID), strings.Clone(key.principal)}
	of := clientKey{key.group, coverage.ProxyOf(key.stream), key.clientID}
	if a.clients[of] == nil {
		a.clients[of] = &client{clientKey: of}
	}
	m := &member{memberKey: key, client: a.clients[of], origin: origin, latestAcks: map[*partition]sessionAck{}}
	if colon := strings.LastIndexByte(address, ':'); colon > 0 && key.id != others {
		m.host = strings.Clone(strings.Trim(address[:colon], "[]"))
	}
	m.closedAt = a.earlyCloses[maphash.Comparable(hashSeed, key)]
	a.members[key] = m
	return m
}

// noteClose notes that a member has closed its session, if the broker has confirmed that.
func (a *Analyzer) noteClose(e *story.Event) {
	if !e.Request.ClosesSession || e.Verdict.State != event.VerdictAccepted {
		return
	}
	key, at := memberKeyOf(e), e.At().UnixMicro()
	if m := a.members[key]; m != nil {
		m.closedAt = max(m.closedAt, at)
		return
	}
	if len(a.earlyCloses) >= a.limits.members { // most are of members that never got a record
		clear(a.earlyCloses)
	}
	hash := maphash.Comparable(hashSeed, key)
	a.earlyCloses[hash] = max(a.earlyCloses[hash], at)
}
