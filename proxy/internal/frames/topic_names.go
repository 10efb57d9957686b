package frames

import (
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/codec"
)

// Topics learns from responses which topic ids are real.
type Topics interface {
	// Confirm is called for a topic that exists, and that the broker lets the client use.
	Confirm(id codec.UUID)
}

// codeConfirmsTopic reports whether the error code of a partition shows that its topic exists, and that the client may
// use it. Brokers check both before they look at the leader or at the records.
func codeConfirmsTopic(code int16) bool {
	const notLeaderOrFollower, invalidRecordState = 6, 121
	return code == 0 || code == notLeaderOrFollower || code == invalidRecordState
}

func (response *Response) confirmTopicID(id codec.UUID) {
	if response.Topics != nil {
		response.Topics.Confirm(id)
	}
}

// EncodeTopicNamesRequest returns the frame of a Metadata request for topics by their ids. version must be 12 or
// higher. A nil clientID is null.
func EncodeTopicNamesRequest(version int16, correlationID int32, clientID []byte, ids []codec.UUID) []byte {
	header := codec.RequestHeader{
		Version:       2,
		APIKey:        codec.KeyMetadata,
		APIVersion:    version,
		CorrelationID: correlationID,
		ClientID:      clientID,
	}

	m := kmsg.MetadataRequest{Version: version}
	for _, id := range ids {
		m.Topics = append(m.Topics, kmsg.MetadataRequestTopic{TopicID: id})
	}
	return setSizePrefix(m.AppendTo(header.Append(make([]byte, 4))))
}

// EncodeClusterIDRequest returns the frame of a Metadata request without topics.
func EncodeClusterIDRequest(version int16, correlationID int32, clientID []byte) []byte {
	m := &kmsg.MetadataRequest{Version: version, Topics: []kmsg.MetadataRequestTopic{}}
	return kmsg.NewRequestFormatter(kmsg.FormatterClientID(string(clientID))).AppendRequest(nil, m, correlationID)
}

// TopicName is what a Metadata response says about a topic id.
type TopicName struct {
	Name string // empty if the broker does not tell it
	Err  error  // the broker's error; a topic without a leader has both
}

// ReadTopicNames reads the response to EncodeTopicNamesRequest.
func ReadTopicNames(frame []byte, version int16) (map[codec.UUID]TopicName, error) {
	bodyOffset, err := ResponseBodyOffset(frame, codec.KeyMetadata, version)
	if err != nil {
		return nil, err
	}

	m := kmsg.NewPtrMetadataResponse()
	if err := decodeStrictly(m, version, frame[bodyOffset:]); err != nil {
		return nil, err
	}

	found := make(map[codec.UUID]TopicName, len(m.Topics))
	for _, t := range m.Topics {
		topic := TopicName{Err: kerr.ErrorForCode(t.ErrorCode)}
		if t.Topic != nil {
			topic.Name = *t.Topic
		}
		if id := codec.UUID(t.TopicID); id != (codec.UUID{}) {
			found[id] = topic
		}
	}

	return found, nil
}
