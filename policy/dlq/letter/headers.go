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
	HeaderTimestamp     = "ackproxy.timestamp" // the original record's time, in milliseconds since 1970
	HeaderTimestampType = "ackproxy.timestamp.type"
	HeaderMember        = "ackproxy.member"
	HeaderClientID      = "ackproxy.client-id"
	HeaderPrincipal     = "ackproxy.principal"
	HeaderPayload       = "ackproxy.payload"
	HeaderMissing       = "ackproxy.payload.reason" // why the payload is not available
	HeaderAPI           = "ackproxy.api"
	HeaderAuditRef      = "ackproxy.audit.ref"
)

// headerCause has Letter.Cause.
const headerCause = "ackproxy.dlq.cause"

// The header of an uncertain dead letter, and its value.
const (
	headerUncertain = "ackproxy.dlq.uncertain"
	uncertainLimit  = "delivery_limit"
)

// Version is the latest version of the headers. Only dead letters in a scheduled topic have it, and name it in
// HeaderVersion. Others have version 1.
const (
	Version       = 2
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
	// instead of springMessage if the key could not be deserialized
	springKeyMessage = "kafka_dlt-key-exception-message"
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

// ackproxyHeaderNames has the names of all headers that ackproxy may add.
var ackproxyHeaderNames = func() map[string]bool {
	names := make(map[string]bool)
	for _, n := range [...]string{
		HeaderID, HeaderReason, HeaderHops, HeaderTime, HeaderTopicID, HeaderTimestamp, HeaderTimestampType,
		HeaderMember, HeaderClientID,
		HeaderPrincipal, HeaderPayload, HeaderMissing, HeaderAPI, HeaderAuditRef, HeaderVersion, headerUncertain, headerCause,
		headerFirstOffset, headerDue, headerRounds, headerJob, headerSourceTopic, headerNoRetry,
		kipTopic, kipPartition, kipOffset, kipGroup, kipCount, kipMessage,
		springTopic, springPartition, springOffset, springTimestamp, springTimestampType, springGroup, springMessage,
		springException, springStackTrace,
		connectTopic, connectPartition, connectOffset, connectMessage,
	} {
		names[n] = true
	}

	return names
}()

// foreignHeaderNames has the names of the headers that only other tools add to a dead letter. A replayed record must
// not keep them. Spring never replaces kafka_original-offset, so the record's next dead letter would pass for a
// duplicate. And it would go on counting from retry_topic-attempts.
var foreignHeaderNames = map[string]bool{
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

// isDeadLetterHeader reports whether ackproxy or another tool adds a header with this name to dead letters.
func isDeadLetterHeader(name string) bool {
	return ackproxyHeaderNames[name] || foreignHeaderNames[name]
}

// Headers returns the headers of the dead letter: first the original ones, then the profile's headers, then ackproxy's
// own. If the record already is a dead letter, the headers from the last time are replaced, and the count of hops goes
// up.
func (l *Letter) Headers(p Profile) []policy.RecordHeader {
	var original []policy.RecordHeader
	hops := 1
	if l.Source != nil {
		original = l.Source.Headers
		if before, isDeadLetter := Read(original); isDeadLetter && (before.ID != "" || hasInheritedID(original)) {
			original = Original(original)
			hops = before.Hops + 1
		}
	}

	if l.Payload == Omitted {
		original = nil
	}

	b := headerBuilder{
		headers: make([]policy.RecordHeader, 0, len(original)+typicalHeaderCount),
		values:  make([]byte, 0, typicalValueBytes),
	}

	b.headers = append(b.headers, original...)
	switch p {
	case KIP1191:
		l.addKIP1191Headers(&b)
	case Spring:
		l.addSpringHeaders(&b)
	case Connect:
		l.addConnectHeaders(&b)
	}

	l.addAckproxyHeaders(&b, hops)
	return b.headers
}

func (l *Letter) addKIP1191Headers(b *headerBuilder) {
	b.addString(kipTopic, l.Topic)
	b.addDecimal(kipPartition, int64(l.Partition))
	b.addDecimal(kipOffset, l.Offset)
	b.addString(kipGroup, l.Group)
	if l.DeliveryCount > 0 {
		b.addDecimal(kipCount, int64(l.DeliveryCount))
	}
	b.addIfNotEmpty(kipMessage, l.Message)
}

func (l *Letter) addSpringHeaders(b *headerBuilder) {
	b.addString(springTopic, l.Topic)
	b.addAppendedValue(springPartition, binary.BigEndian.AppendUint32(b.values, uint32(l.Partition)))
	b.addAppendedValue(springOffset, binary.BigEndian.AppendUint64(b.values, uint64(l.Offset)))
	if l.Source != nil {
		b.addAppendedValue(springTimestamp, binary.BigEndian.AppendUint64(b.values, uint64(l.Source.Timestamp)))
		b.addString(springTimestampType, timestampTypeName(l.Source))
	}
	b.addString(springGroup, l.Group)
	b.addIfNotEmpty(springMessage, l.Message)

	// A listener that declares these headers skips a record without them.
	b.addString(springException, springExceptionClass)
	b.addString(springStackTrace, springExceptionClass+": "+string(l.Reason)+"\n")
}

// springExceptionClass stands in for the application's exception, which a proxy never sees. Every listener can load it.
const springExceptionClass = "org.apache.kafka.common.KafkaException"

func (l *Letter) addConnectHeaders(b *headerBuilder) {
	b.addString(connectTopic, l.Topic)
	b.addDecimal(connectPartition, int64(l.Partition))
	b.addDecimal(connectOffset, l.Offset)
	b.addIfNotEmpty(connectMessage, l.Message)
}

func (l *Letter) addAckproxyHeaders(b *headerBuilder, hops int) {
	b.addString(HeaderID, l.ID())
	b.addString(HeaderReason, string(l.Reason))
	b.addDecimal(HeaderHops, int64(hops))
	b.addAppendedValue(HeaderTime, l.Time.UTC().AppendFormat(b.values, timeLayout))
	b.addString(HeaderTopicID, l.TopicID.String())

	if l.Source != nil {
		b.addDecimal(HeaderTimestamp, l.Source.Timestamp)
		b.addString(HeaderTimestampType, timestampTypeName(l.Source))
	}

	b.addIfNotEmpty(HeaderMember, l.Member)
	b.addIfNotEmpty(HeaderClientID, l.ClientID)
	b.addIfNotEmpty(HeaderPrincipal, l.Principal)

	payload := l.Payload
	missing := l.Missing
	if payload == Omitted {
		payload = Unavailable
		missing = string(Omitted)
	}

	b.addString(HeaderPayload, string(payload))
	b.addIfNotEmpty(HeaderMissing, missing)
	b.addIfNotEmpty(HeaderAPI, l.API)
	b.addIfNotEmpty(HeaderAuditRef, l.AuditRef)
	b.addIfNotEmpty(headerCause, l.Cause)
	if l.LimitUnknown {
		b.addString(headerUncertain, uncertainLimit)
	}
	if l.Retry != nil {
		l.Retry.addHeaders(b)
	}
}

const timeLayout = "2006-01-02T15:04:05.000Z07:00"

// timestampTypeName returns Kafka's name for the type of the timestamp.
func timestampTypeName(r *policy.Record) string {
	if r.AppendTime {
		return "LogAppendTime"
	}
	return "CreateTime"
}

// A headerBuilder starts with the capacity that the default profile needs.
const (
	typicalHeaderCount = 19
	typicalValueBytes  = 384
)

// headerBuilder collects headers. All their values are in one piece of memory.
type headerBuilder struct {
	headers []policy.RecordHeader
	values  []byte
}

// addAppendedValue adds a header. values is b.values with the value of the new header appended.
func (b *headerBuilder) addAppendedValue(key string, values []byte) {
	from := len(b.values)
	to := len(values)
	b.values = values
	b.headers = append(b.headers, policy.RecordHeader{Key: key, Value: values[from:to:to]})
}

func (b *headerBuilder) addString(key, value string) {
	b.addAppendedValue(key, append(b.values, value...))
}

func (b *headerBuilder) addDecimal(key string, value int64) {
	b.addAppendedValue(key, strconv.AppendInt(b.values, value, 10))
}

// addIfNotEmpty adds a header unless its value is empty.
func (b *headerBuilder) addIfNotEmpty(key, value string) {
	if value != "" {
		b.addString(key, value)
	}
}
