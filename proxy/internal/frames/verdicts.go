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
var verdicts = sync.Pool{New: func() any { return new(codec.ShareAcknowledgeResponse) }}

// onWire returns m with the encoding of a ShareAcknowledge, or of a TxnShareAcknowledge.
func onWire(m *codec.ShareAcknowledgeResponse, txn bool) message {
	if txn {
		return (*codec.TxnShareAcknowledgeResponse)(m)
	}
	return m
}

// acknowledged edits the answer to a ShareAcknowledge or a TxnShareAcknowledge.
func (a *Response) acknowledged(frame []byte, body int) ([]byte, error) {
	m := verdicts.Get().(*codec.ShareAcknowledgeResponse)
	defer verdicts.Put(m)
	wire := onWire(m, a.Key != codec.KeyShareAcknowledge)
	outcome, problem := wire.Decode(frame[body:], body, a.Version)
	if err := readable(outcome, problem); err != nil {
		return nil, err
	}
	a.Reply.ErrorCode = m.ErrorCode
	a.Reply.ErrorMessage = string(m.ErrorMessage)
	a.Reply.LockTimeoutMs = m.AcquisitionLockTimeoutMs
	a.ThrottleMs = m.ThrottleTimeMs
	if a.Collect || a.Topics != nil {
		a.results(m.Responses)
	}
	if m.NodeEndpoints.Len() == 0 && outcome == codec.Exact {
		return nil, nil
	}
	m.NodeEndpoints = a.endpoints(m.NodeEndpoints)
	m.Responses = a.leaderless(m.Responses)
	return sized(wire.Append(append(make([]byte, 0, len(frame)+64), frame[:body]...), a.Version)), nil
}

// results reads the result for each partition.
func (a *Response) results(topics codec.Array[codec.AckResultTopic]) {
	for topic := range topics.All() {
		confirmed := false
		for p := range topic.Partitions.All() {
			confirmed = confirmed || confirms(p.ErrorCode)
			if a.Collect {
				a.Reply.Partitions = append(a.Reply.Partitions,
					policy.PartitionResult{TopicID: topic.TopicID, Partition: p.PartitionIndex, ErrorCode: p.ErrorCode, ErrorMessage: string(p.ErrorMessage)})
			}
		}
		if confirmed {
			a.confirm(topic.TopicID)
		}
	}
}

// endpoints returns the endpoints to advertise instead of in.
func (a *Response) endpoints(in codec.Array[codec.NodeEndpoint]) (out codec.Array[codec.NodeEndpoint]) {
	for e := range in.All() {
		a.Cluster.Meet(e.NodeID, string(e.Host), e.Port)
	}
	for e := range in.All() {
		if host, port, ok := a.locate(e.NodeID, string(e.Host), e.Port); ok {
			e.Host = []byte(host)
			e.Port = port
			out.Append(e)
		}
	}
	return out
}

// leaderless resets the current leader of each partition whose leader was removed from the endpoints.
func (a *Response) leaderless(in codec.Array[codec.AckResultTopic]) (out codec.Array[codec.AckResultTopic]) {
	if len(a.Removed) == 0 {
		return in
	}
	for topic := range in.All() {
		var partitions codec.Array[codec.AckResult]
		for p := range topic.Partitions.All() {
			if slices.Contains(a.Removed, p.CurrentLeader.LeaderID) {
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

// readable returns an error for a message that cannot be read. A tolerated message can be read, but other readers may
// find more in it than we do. So only the parts that we have read are sent on.
func readable(outcome codec.Outcome, problem *codec.Problem) error {
	switch outcome {
	case codec.Anomalous:
		return problem
	case codec.Opaque:
		return fmt.Errorf("%w: no version that is read", ErrBad)
	}
	return nil
}
