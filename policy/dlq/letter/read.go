package letter

import (
	"cmp"
	"encoding/base64"
	"encoding/binary"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/policy"
)

// Info has what the headers of a dead letter say. Values that are missing or unreadable are zero, and -1 for Partition
// and Offset.
type Info struct {
	ID        string // empty: the dead letter is not from ackproxy
	Group     string
	Topic     string
	TopicID   codec.UUID
	Partition int32
	Offset    int64

	DeliveryCount int16
	Reason        Reason
	Message       string
	Hops          int
	Time          time.Time // when the record was dead-lettered
	Timestamp     time.Time // the original record's time
	AppendTime    bool      // Timestamp was set by the broker
	LimitUnknown  bool      // see Letter
	Cause         string    // see Letter

	Member, ClientID, Principal, API, AuditRef string

	Retry

	Payload Payload
	Missing string

	Version int    // the format's version; 0: the dead letter does not name it, and has version 1
	Key     string // the record's key; Read cannot set it, since it is not a header
}

// Read reads the headers of a dead letter from any tool. isDeadLetter reports whether there are headers of ackproxy or
// of a profile. If a name appears several times, the last one counts. Headers that the record had before ackproxy
// dead-lettered it are ignored.
func Read(headers []policy.RecordHeader) (info Info, isDeadLetter bool) {
	info.Partition = -1
	info.Offset = -1
	inherited := hasInheritedID(headers)
	for _, h := range headers[firstAddedHeaderIndex(headers):] {
		isOutdated := inherited && h.Key != HeaderHops && strings.HasPrefix(h.Key, "ackproxy.")
		if !isOutdated {
			isDeadLetter = isDeadLetter || isDeadLetterHeader(h.Key)
			info.parseProfileHeader(h.Key, h.Value)
			info.parseAckproxyHeader(h.Key, h.Value)
			info.parseClientHeader(h.Key, h.Value)
			info.Retry.parseHeader(h.Key, h.Value)
		}
	}

	if inherited {
		info.Hops++
		info.readAppendedTime(headers)
	}

	info.setSourceFromID()
	return info, isDeadLetter
}

// hasInheritedID reports whether another tool has dead-lettered a record that had ackproxy's headers, as a replayed
// record does. These headers then describe an earlier dead letter.
func hasInheritedID(headers []policy.RecordHeader) bool {
	hasID := false
	hasReason := false
	topicBefore := false
	topicAfter := false
	for _, h := range headers {
		switch h.Key {
		case HeaderID:
			hasID = true
			topicAfter = false
		case HeaderReason:
			hasReason = true
		case kipTopic, springTopic, retryTopic, connectTopic:
			topicBefore = topicBefore || !hasID
			topicAfter = hasID
		}
	}

	return topicAfter && (topicBefore || !hasReason)
}

// firstAddedHeaderIndex returns the index of the first header that ackproxy has added to the record's own ones. In a
// dead letter, the profile's headers come first, and the first of these names the topic. In a record that was replayed
// to its topic, there are only the id and the hops. It returns 0 if that cannot be determined, as in dead letters from
// other tools.
func firstAddedHeaderIndex(headers []policy.RecordHeader) int {
	sawID := false
	for i, h := range slices.Backward(headers) {
		switch h.Key {
		case HeaderID:
			if i == len(headers)-2 && headers[i+1].Key == HeaderHops {
				return includeRoundHeaders(headers, i)
			}
			sawID = true
		case kipTopic, springTopic, retryTopic, connectTopic:
			if sawID {
				return i
			}
			return 0
		}
	}

	return 0
}

// Original returns the record's own headers. From a dead letter of another tool, it removes all headers with a name
// that ackproxy, a broker, Spring Kafka or Kafka Connect adds to dead letters.
func Original(headers []policy.RecordHeader) []policy.RecordHeader {
	at := firstAddedHeaderIndex(headers)
	return append(headers[:at:at], slices.DeleteFunc(slices.Clone(headers[at:]), func(h policy.RecordHeader) bool {
		return isDeadLetterHeader(h.Key)
	})...)
}

// Redriven returns the headers for a record that is replayed to its topic: its own headers, and the id and hops. So the
// count continues if the record is rejected again.
func Redriven(headers []policy.RecordHeader, info *Info) []policy.RecordHeader {
	own := Original(headers)
	if info.ID == "" {
		return own
	}
	return append(own, policy.RecordHeader{Key: HeaderID, Value: []byte(info.ID)},
		policy.RecordHeader{Key: HeaderHops, Value: strconv.AppendInt(nil, int64(info.Hops), 10)})
}

// parseProfileHeader reads the headers of the profiles. Like the functions below, it copies only the values that it
// keeps, because a command reads millions of headers.
func (i *Info) parseProfileHeader(key string, value []byte) {
	switch key {
	case kipTopic, springTopic, retryTopic, connectTopic:
		i.Topic = string(value)
	case kipPartition, connectPartition:
		i.Partition = int32(parseNonNegativeInt(string(value), 32, -1))
	case kipOffset, connectOffset:
		i.Offset = parseNonNegativeInt(string(value), 64, -1)
	case springPartition, retryPartition:
		if len(value) == 4 {
			i.Partition = max(int32(binary.BigEndian.Uint32(value)), -1)
		}
	case springOffset, retryOffset:
		if len(value) == 8 {
			i.Offset = max(int64(binary.BigEndian.Uint64(value)), -1)
		}
	case springTimestamp, retryTimestamp:
		if len(value) == 8 {
			i.Timestamp = time.UnixMilli(int64(binary.BigEndian.Uint64(value))).UTC()
		}
	case kipGroup, springGroup:
		i.Group = string(value)
	case kipCount:
		i.DeliveryCount = int16(parseNonNegativeInt(string(value), 16, 0))
	case kipMessage, springMessage, springKeyMessage, retryMessage, retryKeyMessage:
		i.Message = string(value)
	case connectException: // it comes before the message, which is null for an exception without one
		i.Message = string(value)
	case connectMessage:
		i.Message = cmp.Or(string(value), i.Message)
	}
}

// parseAckproxyHeader reads ackproxy's headers about the dead letter.
func (i *Info) parseAckproxyHeader(key string, value []byte) {
	switch key {
	case HeaderID:
		i.ID = string(value)
	case HeaderVersion:
		i.Version = int(parseNonNegativeInt(string(value), 31, 0))
	case headerCause:
		i.Cause = string(value)
	case headerUncertain:
		i.LimitUnknown = true
	case HeaderReason:
		i.Reason = Reason(value)
	case HeaderHops:
		i.Hops = int(parseNonNegativeInt(string(value), 31, 0))
	case HeaderTime:
		i.Time, _ = time.Parse(time.RFC3339, string(value)) // it covers timeLayout, and has a fast path
	case HeaderTopicID:
		i.TopicID, _ = parseTopicID(string(value))
	case HeaderTimestamp:
		i.Timestamp = time.UnixMilli(parseNonNegativeInt(string(value), 64, 0)).UTC()
	case HeaderTimestampType, springTimestampType, retryTimestampType:
		i.AppendTime = string(value) == "LogAppendTime"
	case HeaderPayload:
		i.Payload = Payload(value)
	case HeaderMissing:
		i.Missing = string(value)
		if i.Payload == Unavailable && string(value) == string(Omitted) {
			i.Payload = Omitted
			i.Missing = ""
		}
	}
}

// parseClientHeader reads ackproxy's headers about who rejected the record.
func (i *Info) parseClientHeader(key string, value []byte) {
	switch key {
	case HeaderMember:
		i.Member = string(value)
	case HeaderClientID:
		i.ClientID = string(value)
	case HeaderPrincipal:
		i.Principal = string(value)
	case HeaderAPI:
		i.API = string(value)
	case HeaderAuditRef:
		i.AuditRef = string(value)
	}
}

// setSourceFromID reads the id. It exists with every profile, and takes precedence over the profile's headers.
func (i *Info) setSourceFromID() {
	rest, offset, ok1 := cutAtLastSlash(i.ID)
	rest, partition, ok2 := cutAtLastSlash(rest)
	group, topic, ok3 := cutAtLastSlash(rest)
	if !ok1 || !ok2 || !ok3 {
		return
	}
	if id, ok := parseTopicID(topic); ok {
		i.TopicID = id
	}
	i.Group, i.Partition, i.Offset = group, int32(parseNonNegativeInt(partition, 32, -1)),
		parseNonNegativeInt(offset, 64, -1)
}

func cutAtLastSlash(s string) (before, after string, found bool) {
	at := strings.LastIndexByte(s, '/')
	if at < 0 {
		return s, "", false
	}
	return s[:at], s[at+1:], true
}

// parseTopicID is the reverse of codec.UUID.String.
func parseTopicID(text string) (id codec.UUID, ok bool) {
	raw, err := base64.RawURLEncoding.AppendDecode(make([]byte, 0, len(id)), []byte(text))
	if err != nil || len(raw) != len(id) {
		return id, false
	}
	return codec.UUID(raw), true
}

// parseNonNegativeInt reads a decimal number that is not negative and fits in bits. If there is none, it returns
// fallback.
func parseNonNegativeInt(text string, bits int, fallback int64) int64 {
	n, err := strconv.ParseInt(text, 10, bits)
	if err != nil || n < 0 {
		return fallback
	}
	return n
}
