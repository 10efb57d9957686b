package letter

import (
	"encoding/binary"
	"strconv"

	"github.com/ackproxy/ackproxy/policy"
)

// Profile is a set of headers that other tools understand.
type Profile uint8

// The profiles.
const (
	KIP1191 Profile = iota // the headers that a Kafka 4.4 broker writes; values are text
	Spring                 // the headers of Spring Kafka's dead-letter publisher; numbers are big-endian
	Connect                // the headers of a Kafka Connect sink; values are text
)

var profileNames = [...]string{"kip1191", "spring", "connect"}

// String returns the profile as it is written in the configuration.
func (p Profile) String() string { return profileNames[p] }

// Names of ackproxy's own headers, in the order in which they are written. All values are UTF-8 text, provided that
// clients send UTF-8.
const (
	HeaderID            = "ackproxy.dlq.id"
	HeaderReason        = "ackproxy.dlq.reason"
	HeaderHops          = "ackproxy.dlq.hops" // how often the record has been dead-lettered, including this time
	HeaderTime          = "ackproxy.dlq.time" // RFC 3339, in UTC, with milliseconds
	HeaderTopicID       = "ackproxy.topic.id"
	HeaderTimestamp     = "ackproxy.timestamp" // of the original record, in milliseconds since 1970
	HeaderTimestampType = "ackproxy.timestamp.type"
	HeaderMember        = "ackproxy.member"
	HeaderClientID      = "ackproxy.client-id"
	HeaderPrincipal     = "ackproxy.principal"
	HeaderPayload       = "ackproxy.payload"
	HeaderMissing       = "ackproxy.payload.reason" // why the payload is not available
	HeaderAPI           = "ackproxy.api"
	HeaderAuditRef      = "ackproxy.audit.ref"
)

// Version is the version of the headers. Version 1 is not written; a later one names itself in HeaderVersion.
const (
	Version       = 1
	HeaderVersion = "ackproxy.dlq.version"
)

// Names of the headers that brokers write (KIP-1191).
const (
	kipTopic     = "__dlq.errors.topic"
	kipPartition = "__dlq.errors.partition"
	kipOffset    = "__dlq.errors.offset"
	kipGroup     = "__dlq.errors.group"
	kipCount     = "__dlq.errors.delivery.count"
	kipMessage   = "__dlq.errors.message"
)

// Names of Spring Kafka's headers.
const (
	springTopic         = "kafka_dlt-original-topic"
	springPartition     = "kafka_dlt-original-partition"
	springOffset        = "kafka_dlt-original-offset"
	springTimestamp     = "kafka_dlt-original-timestamp"
	springTimestampType = "kafka_dlt-original-timestamp-type"
	springGroup         = "kafka_dlt-original-consumer-group"
	springMessage       = "kafka_dlt-exception-message"
	springException     = "kafka_dlt-exception-fqcn"
	springStackTrace    = "kafka_dlt-exception-stacktrace"
	springKeyMessage    = "kafka_dlt-key-exception-message" // instead of springMessage if the key could not be deserialized
)

// Names of the headers of Spring Kafka's @RetryableTopic. They have the same encodings, and share springGroup.
const (
	retryTopic         = "kafka_original-topic"
	retryPartition     = "kafka_original-partition"
	retryOffset        = "kafka_original-offset"
	retryTimestamp     = "kafka_original-timestamp"
	retryTimestampType = "kafka_original-timestamp-type"
	retryMessage       = "kafka_exception-message"
	retryKeyMessage    = "kafka_key-exception-message"
)

// Names of Kafka Connect's headers.
const (
	connectTopic     = "__connect.errors.topic"
	connectPartition = "__connect.errors.partition"
	connectOffset    = "__connect.errors.offset"
	connectMessage   = "__connect.errors.exception.message"
	connectException = "__connect.errors.exception.class.name"
)

// written has the names of all headers that ackproxy may add.
var written = func() map[string]bool {
	names := make(map[string]bool)
	for _, n := range [...]string{
		HeaderID, HeaderReason, HeaderHops, HeaderTime, HeaderTopicID, HeaderTimestamp, HeaderTimestampType, HeaderMember, HeaderClientID,
		HeaderPrincipal, HeaderPayload, HeaderMissing, HeaderAPI, HeaderAuditRef, HeaderVersion,
		kipTopic, kipPartition, kipOffset, kipGroup, kipCount, kipMessage,
		springTopic, springPartition, springOffset, springTimestamp, springTimestampType, springGroup, springMessage,
		springException, springStackTrace,
		connectTopic, connectPartition, connectOffset, connectMessage,
	} {
		names[n] = true
	}
	return names
}()

// foreign has the names of the headers that only other tools add to a dead letter. A replayed record must not keep them. Spring never replaces kafka_original-offset, so the record's next dead letter would pass for a duplicate. And it would go on counting from retry_topic-attempts.
var foreign = map[string]bool{
	springKeyMessage:                 true,
	"kafka_dlt-exception-cause-fqcn": true,
	"kafka_dlt-key-exception-fqcn":   true, "kafka_dlt-key-exception-stacktrace": true,

	retryTopic: true, retryPartition: true, retryOffset: true, retryTimestamp: true, retryTimestampType: true,
	retryMessage: true, retryKeyMessage: true,
	"kafka_exception-fqcn": true, "kafka_exception-cause-fqcn": true, "kafka_exception-stacktrace": true,
	"kafka_key-exception-fqcn": true, "kafka_key-exception-stacktrace": true,
	"retry_topic-attempts": true, "retry_topic-backoff-timestamp": true, "retry_topic-original-timestamp": true,

	connectException:                  true,
	"__connect.errors.connector.name": true, "__connect.errors.task.id": true, "__connect.errors.stage": true,
	"__connect.errors.class.name": true, "__connect.errors.exception.stacktrace": true,
}

// describesFailure reports whether ackproxy or another tool adds a header with this name to dead letters.
func describesFailure(name string) bool { return written[name] || foreign[name] }

// Headers returns the headers of the dead letter: first the original ones, then the profile's headers, then ackproxy's own. If the record already is a dead letter, the headers from the last time are replaced, and the count of hops goes up.
func (l *Letter) Headers(p Profile) []policy.RecordHeader {
	var original []policy.RecordHeader
	hops := 1
	if l.Source != nil {
		original = l.Source.Headers
		if before, is := Read(original); is && (before.ID != "" || inheritsID(original)) {
			original = Original(original)
			hops = before.Hops + 1
		}
	}
	if l.Payload == Omitted {
		original = nil
	}
	b := builder{headers: make([]policy.RecordHeader, 0, len(original)+usualHeaders), values: make([]byte, 0, usualValueBytes)}
	b.headers = append(b.headers, original...)
	switch p {
	case KIP1191:
		l.kip1191(&b)
	case Spring:
		l.spring(&b)
	case Connect:
		l.connect(&b)
	}
	l.ours(&b, hops)
	return b.headers
}

func (l *Letter) kip1191(b *builder) {
	b.text(kipTopic, l.Topic)
	b.number(kipPartition, int64(l.Partition))
	b.number(kipOffset, l.Offset)
	b.text(kipGroup, l.Group)
	if l.DeliveryCount > 0 {
		b.number(kipCount, int64(l.DeliveryCount))
	}
	b.known(kipMessage, l.Message)
}

func (l *Letter) spring(b *builder) {
	b.text(springTopic, l.Topic)
	b.add(springPartition, binary.BigEndian.AppendUint32(b.values, uint32(l.Partition)))
	b.add(springOffset, binary.BigEndian.AppendUint64(b.values, uint64(l.Offset)))
	if l.Source != nil {
		b.add(springTimestamp, binary.BigEndian.AppendUint64(b.values, uint64(l.Source.Timestamp)))
		b.text(springTimestampType, timestampType(l.Source))
	}
	b.text(springGroup, l.Group)
	b.known(springMessage, l.Message)

	// A listener that declares these headers skips a record without them.
	b.text(springException, springExceptionClass)
	b.text(springStackTrace, springExceptionClass+": "+string(l.Reason)+"\n")
}

// springExceptionClass stands in for the application's exception, which a proxy never sees. Every listener can load it.
const springExceptionClass = "org.apache.kafka.common.KafkaException"

func (l *Letter) connect(b *builder) {
	b.text(connectTopic, l.Topic)
	b.number(connectPartition, int64(l.Partition))
	b.number(connectOffset, l.Offset)
	b.known(connectMessage, l.Message)
}

func (l *Letter) ours(b *builder, hops int) {
	b.text(HeaderID, l.ID())
	b.text(HeaderReason, string(l.Reason))
	b.number(HeaderHops, int64(hops))
	b.add(HeaderTime, l.Time.UTC().AppendFormat(b.values, timeLayout))
	b.text(HeaderTopicID, l.TopicID.String())
	if l.Source != nil {
		b.number(HeaderTimestamp, l.Source.Timestamp)
		b.text(HeaderTimestampType, timestampType(l.Source))
	}
	b.known(HeaderMember, l.Member)
	b.known(HeaderClientID, l.ClientID)
	b.known(HeaderPrincipal, l.Principal)
	payload := l.Payload
	missing := l.Missing
	if payload == Omitted {
		payload = Unavailable
		missing = string(Omitted)
	}
	b.text(HeaderPayload, string(payload))
	b.known(HeaderMissing, missing)
	b.known(HeaderAPI, l.API)
	b.known(HeaderAuditRef, l.AuditRef)
}

const timeLayout = "2006-01-02T15:04:05.000Z07:00"

// timestampType returns Kafka's name for the type of the timestamp.
func timestampType(r *policy.Record) string {
	if r.AppendTime {
		return "LogAppendTime"
	}
	return "CreateTime"
}

// A headerBuilder starts with the capacity that the default profile needs.
const (
	usualHeaders    = 19
	usualValueBytes = 384
)

// builder collects headers. All their values are in one piece of memory.
type builder struct {
	headers []policy.RecordHeader
	values  []byte
}

// add adds a header. values is b.values with the value of the new header appended.
func (b *builder) add(key string, values []byte) {
	from := len(b.values)
	to := len(values)
	b.values = values
	b.headers = append(b.headers, policy.RecordHeader{Key: key, Value: values[from:to:to]})
}

func (b *builder) text(key, value string)         { b.add(key, append(b.values, value...)) }
func (b *builder) number(key string, value int64) { b.add(key, strconv.AppendInt(b.values, value, 10)) }

// known adds a header unless its value is empty.
func (b *builder) known(key, value string) {
	if value != "" {
		b.text(key, value)
	}
}
