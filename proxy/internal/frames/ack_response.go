package frames

import (
	"fmt"
	"slices"
	"sync"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/policy"
)

// message is the common interface of the codec's messages.
type message interface {
	Decode(body []byte, at int, version int16) (codec.Outcome, *codec.Problem)
	Append(dst []byte, version int16) []byte
}

// ackResponsePool reuses decoded responses. On the stack, they would add to the memory of every idle connection.
var ackResponsePool = sync.Pool{New: func() any { return new(codec.ShareAcknowledgeResponse) }}

// asWireMessage returns m with the encoding of a ShareAcknowledge, or of a TxnShareAcknowledge.
func asWireMessage(m *codec.ShareAcknowledgeResponse, txn bool) message {
	if txn {
		return (*codec.TxnShareAcknowledgeResponse)(m)
	}
	return m
}

// editAckResponse edits the response to a ShareAcknowledge or a TxnShareAcknowledge.
func (response *Response) editAckResponse(frame []byte, bodyOffset int) ([]byte, error) {
	m := ackResponsePool.Get().(*codec.ShareAcknowledgeResponse)
	defer ackResponsePool.Put(m)

	wire := asWireMessage(m, response.Key != codec.KeyShareAcknowledge)
	outcome, problem := wire.Decode(frame[bodyOffset:], bodyOffset, response.Version)
	if err := requireReadable(outcome, problem); err != nil {
		return nil, err
	}

	response.Reply.ErrorCode = m.ErrorCode
	response.Reply.ErrorMessage = string(m.ErrorMessage)
	response.Reply.LockTimeoutMs = m.AcquisitionLockTimeoutMs
	response.ThrottleMs = m.ThrottleTimeMs

	if response.CollectResults || response.Topics != nil {
		response.readAckResults(m.Responses)
	}
	if m.NodeEndpoints.Len() == 0 && outcome == codec.Exact {
		return nil, nil
	}

	m.NodeEndpoints = response.rewriteNodeEndpoints(m.NodeEndpoints)
	m.Responses = response.clearRemovedLeaders(m.Responses)
	return setSizePrefix(wire.Append(append(make([]byte, 0, len(frame)+64), frame[:bodyOffset]...), response.Version)),
		nil
}

// readAckResults reads the result for each partition.
func (response *Response) readAckResults(topics codec.Array[codec.AckResultTopic]) {
	for topic := range topics.All() {
		confirmed := false
		for p := range topic.Partitions.All() {
			confirmed = confirmed || codeConfirmsTopic(p.ErrorCode)
			if response.CollectResults {
				response.Reply.Partitions = append(response.Reply.Partitions,
					policy.PartitionResult{
						TopicID:      topic.TopicID,
						Partition:    p.PartitionIndex,
						ErrorCode:    p.ErrorCode,
						ErrorMessage: string(p.ErrorMessage),
					})
			}
		}

		if confirmed {
			response.confirmTopicID(topic.TopicID)
		}
	}
}

// rewriteNodeEndpoints returns the endpoints to advertise instead of in.
func (response *Response) rewriteNodeEndpoints(
	in codec.Array[codec.NodeEndpoint],
) (out codec.Array[codec.NodeEndpoint]) {
	for e := range in.All() {
		response.Cluster.LearnBroker(e.NodeID, string(e.Host), e.Port)
	}
	for e := range in.All() {
		if host, port, ok := response.advertiseOrMarkRemoved(e.NodeID, string(e.Host), e.Port); ok {
			e.Host = []byte(host)
			e.Port = port
			out.Append(e)
		}
	}
	return out
}

// clearRemovedLeaders resets the current leader of each partition whose leader was removed from the endpoints.
func (response *Response) clearRemovedLeaders(
	in codec.Array[codec.AckResultTopic],
) (out codec.Array[codec.AckResultTopic]) {
	if len(response.RemovedBrokers) == 0 {
		return in
	}

	for topic := range in.All() {
		var partitions codec.Array[codec.AckResult]
		for p := range topic.Partitions.All() {
			if slices.Contains(response.RemovedBrokers, p.CurrentLeader.LeaderID) {
				// the tags of the leader stay
				p.CurrentLeader.LeaderID = -1
				p.CurrentLeader.LeaderEpoch = -1
			}
			partitions.Append(p)
		}
		topic.Partitions = partitions
		out.Append(topic)
	}

	return out
}

// requireReadable returns an error for a message that cannot be read. A tolerated message can be read, but other
// readers may find more in it than we do. So only the parts that we have read are sent on.
func requireReadable(outcome codec.Outcome, problem *codec.Problem) error {
	switch outcome {
	case codec.Anomalous:
		return problem
	case codec.Opaque:
		return fmt.Errorf("%w: no version that is read", ErrBadFrame)
	}
	return nil
}
