package logtest

import (
	"cmp"
	"fmt"

	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// Consumer is a member that works on one partition. Change the fields of a copy for another one.
type Consumer struct {
	*Log
	Proxy, Host, Client, ID, Principal   string
	Group, Topic                         string
	SourceTopic                          string // set if Topic is a retry topic
	Partition                            int
	WithoutTopicName, WithoutAcquireLine bool
	Broker                               int // 1 if it is 0
}

// Member returns a member of the group billing behind a sidecar, on partition 0 of the topic orders.
func (l *Log) Member(proxy string) Consumer {
	return Consumer{
		Log:       l,
		Proxy:     proxy,
		Host:      "127.0.0.1",
		Client:    "worker",
		ID:        "member-of-" + proxy,
		Principal: "User:billing",
		Group:     "billing",
		Topic:     "orders",
	}
}

// SidecarLock is the duration of the locks of a Sidecar, in seconds.
const SidecarLock = 12

// Sidecar returns the one member of a new log, in the group g. Proxy, client and member have the same name. The log has
// the delivery limit only once Limit is set.
func Sidecar(name string) *Consumer {
	log := &Log{Lock: SidecarLock, omitsUsualLimit: true, infersEnds: true}
	m := log.Member(name)
	m.Client = name
	m.ID = name
	m.Group = "g"
	return &m
}

// In moves the member to another group, and returns it.
func (c *Consumer) In(group string) *Consumer {
	c.Group = group
	return c
}

// Control adds a control event of the member's proxy.
func (c Consumer) Control(at float64, fields string) { c.Log.Control(c.Proxy, at, fields) }

// Crash adds the event that reports that the member's proxy was killed.
func (c Consumer) Crash(at float64) {
	c.Control(at, `"kind":"start","previous":[{"ended":"cut_off","stream":"`+c.Proxy+`/1"}]`)
}

// TopicID returns the id of a topic.
func TopicID(name string) string { return (name + "AAAAAAAAAAAAAAAAAAAAAA")[:22] }

// Line adds an event. rest has its JSON fields after "target".
func (c Consumer) Line(typ string, at float64, rest string) { c.addMemberEvent(typ, at, 0, rest) }

func (c Consumer) addMemberEvent(typ string, at, took float64, rest string) {
	if c.actors == nil {
		c.actors = map[Consumer]string{}
	}
	if c.actors[c] == "" {
		c.actors[c] = c.actorAndTargetJSON()
	}
	c.addEvent(c.Proxy, typ, at, took, c.actors[c]+rest)
}

func (c Consumer) actorAndTargetJSON() string {
	broker := cmp.Or(c.Broker, 1)
	topic := jsonString(c.Topic)
	if c.WithoutTopicName {
		topic = "null"
	}
	sourceTopic := ""
	if c.SourceTopic != "" {
		sourceTopic = `"source_topic":` + jsonString(c.SourceTopic) + ","
	}
	return fmt.Sprintf(`"actor":{"principal":%s,"principal_source":"sasl:SCRAM-SHA-512","verified_by":"broker","address":"%s:55832",`+
		`"address_source":"socket","claimed":{"client_id":%s,"software":"apache-kafka-java/4.4.0"},"member_id":%s},"target":{"broker_id":%d,"upstream":"kafka-%d.kafka:9092",`+
		`"group":%s,"topic":%s,"topic_id":%s,"topic_name_from":"metadata-cache",%s"partition":%d},`,
		jsonString(c.Principal), c.Host, jsonString(c.Client), jsonString(c.ID), broker, broker,
		jsonString(c.Group), topic, jsonString(TopicID(c.Topic)), sourceTopic, c.Partition)
}

// requestJSON returns the field "request" for the nth request of a connection.
func (c Consumer) requestJSON(at float64, n int64, closes bool) string {
	return fmt.Sprintf(`"request":{"api":"ShareAcknowledge","carrier":"share_acknowledge","api_key":79,"api_version":2,"correlation_id":%d,"connection":"c-%d",`+
		`"session_epoch":%d,"closes_session":%t,"renew_ack":false,"decode":"exact"}`, n+17, 6, 1+int64(2*at), closes)
}

// Close adds the end of the member's session.
func (c Consumer) Close(at float64, verdict string) {
	c.Line(event.TypeSession, at, c.requestJSON(at, 1413, true)+","+verdict+`,"anomalies":[]`)
}

// Claim adds an acknowledgement of records that the proxy has not seen delivered.
func (c Consumer) Claim(at float64, first, last int64, kind, verdict string) {
	c.Line(event.TypeAck, at,
		fmt.Sprintf(`%s,"ack":{"delivery":[],"asked":[{"first":%d,"last":%d,"type":%q}],"forwarded":"same"},%s,"anomalies":["ack_not_held"]`,
			c.requestJSON(at, 1413, false), first, last, kind, verdict))
}

// EmptyFetches has the fields of "requests" for fetches without records.
const EmptyFetches = `"api":"ShareFetch","confirmed":true,"longest_ms":510`

// Requests adds an event that counts requests. fields has the other fields of "requests".
func (c Consumer) Requests(from, to float64, count int, fields string) {
	c.Line(event.TypeRequests, to, fmt.Sprintf(`"requests":{"from":%s,"count":%d,%s}`, c.Stamp(from), count, fields))
}

// Unanswered adds the event about fetches of the member's group whose responses its proxy has not seen.
func (c Consumer) Unanswered(from, to float64, count int) {
	limit := c.deliveryLimit()
	if c.LimitSource == event.LimitAssumed {
		limit = 0
	}
	c.Control(to,
		fmt.Sprintf(`"kind":%q,"from":%s,"to":%s,"fetches":{"group":%s,"broker_id":%d,"count":%d,"delivery_limit":%d}`,
			event.KindUnanswered, c.Stamp(from), c.Stamp(to), jsonString(c.Group), cmp.Or(c.Broker, 1), count, limit))
}
