package frames

import (
	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/proxy/internal/leases"
)

// leaderPosition is the position at which a partition's current leader is written.
type leaderPosition struct {
	offset int
	id     int32
}

func (response *Response) leader(s *scanner) {
	at := s.pos
	id := s.readInt32()
	s.readInt32() // leader epoch
	if response.leaders != nil && s.err == nil && id != -1 {
		response.leaders = append(response.leaders, leaderPosition{offset: at, id: id})
	}
	s.readTaggedFields(nil)
}

// leaderTag returns a function that reads the current leader from the tagged field with this number.
func (response *Response) leaderTag(s *scanner, number int) func(tag, size int) bool {
	return func(tag, _ int) bool {
		if tag == number {
			response.leader(s)
		}
		return tag == number
	}
}

// walk reads the body of a Produce, Fetch or ShareFetch response up to its node endpoints. Those are an array in
// ShareFetch, and top-level tag 0 in the others.
func (response *Response) walk(s *scanner) error {
	switch response.Key {
	case codec.KeyProduce:
		response.produce(s)
	case codec.KeyFetch:
		response.fetch(s)
	case codec.KeyShareFetch:
		response.shareFetch(s)
	}
	return s.err
}

// produce reads ProduceResponse v10 to v13.
func (response *Response) produce(s *scanner) {
	s.forEachElement(func() {
		var topic codec.UUID
		confirmed := false
		if response.Version >= 13 {
			topic = s.readUUID()
		} else {
			s.readCompactString()
		}

		s.forEachElementWithTags(response.leaderTag(s, 0), func() {
			s.readInt32() // index
			confirmed = codeConfirmsTopic(s.readInt16()) || confirmed
			// base offset, log append time, log start offset
			s.skipBytes(8 + 8 + 8)
			s.forEachElement(func() { s.readInt32(); s.readCompactString() }) // record errors
			s.readCompactString()                                             // error message
		})

		if confirmed && response.Version >= 13 && s.err == nil {
			response.confirm(topic)
		}
	})
	response.ThrottleMs = s.readInt32()
}

// fetch reads FetchResponse v16 to v18.
func (response *Response) fetch(s *scanner) {
	s.skipBytes(4 + 2 + 4) // throttle time, error, session id
	s.forEachElement(func() {
		s.readUUID()
		s.forEachElementWithTags(response.leaderTag(s, 1), func() {
			// index, error, high watermark, last stable offset, log start offset
			s.skipBytes(4 + 2 + 8 + 8 + 8)
			s.forEachElement(func() { s.skipBytes(16) }) // aborted transactions
			s.readInt32()                                // preferred read replica
			s.skipBytes(max(0, s.readUvarint()-1))       // records
		})
	})
}

// shareFetch reads ShareFetchResponse v0 to v2.
func (response *Response) shareFetch(s *scanner) {
	response.ThrottleMs = s.readInt32()
	response.Reply.ErrorCode = s.readInt16()
	response.Reply.ErrorMessage = string(s.readCompactString())

	if response.Version >= 1 {
		response.Reply.LockTimeoutMs = s.readInt32()
	}

	s.forEachElement(func() {
		topic := s.readUUID()
		confirmed := false
		s.forEachElement(func() {
			result := policy.PartitionResult{TopicID: topic, Partition: s.readInt32()}
			fetchError := s.readInt16()
			if message := s.readCompactString(); fetchError != 0 {
				response.noteError(PartError{
					Partition: policy.PartitionID{Topic: topic, Index: result.Partition},
					Code:      fetchError,
					Message:   string(message),
				}, nil)
			}

			result.ErrorCode = s.readInt16()
			// a broker leaves 0 for what was not asked
			confirmed = confirmed || (codeConfirmsTopic(fetchError) && codeConfirmsTopic(result.ErrorCode))

			if message := s.readCompactString(); response.Collect {
				result.ErrorMessage = string(message)
			}

			response.leader(s)
			records := s.readBytesIfBuffered(max(0, s.readUvarint()-1))
			if response.acquired(s, policy.PartitionID{Topic: topic, Index: result.Partition}, records) {
				confirmed = true
			}
			if response.Collect && s.err == nil {
				response.Reply.Partitions = append(response.Reply.Partitions, result)
			}
		})

		if confirmed && s.err == nil {
			response.confirm(topic)
		}
	})
}

// acquired reads the acquired ranges of a partition, and reports whether it has begun a delivery.
func (response *Response) acquired(s *scanner, at policy.PartitionID, records []byte) (begun bool) {
	s.forEachElement(func() {
		r := leases.Range{First: s.readInt64(), Last: s.readInt64(), Count: s.readInt16()}
		if response.Delivers == nil {
			return
		}
		if !begun {
			response.Delivers.BeginPartition(at, records)
			begun = true
		}
		response.Delivers.AddRange(r)
	})
	return begun
}
