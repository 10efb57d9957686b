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

func (response *Response) readCurrentLeader(s *scanner) {
	at := s.pos
	id := s.readInt32()
	s.readInt32() // leader epoch
	if response.leaders != nil && s.err == nil && id != -1 {
		response.leaders = append(response.leaders, leaderPosition{offset: at, id: id})
	}
	s.readTaggedFields(nil)
}

// leaderTagReader returns a function that reads the current leader from the tagged field with this number.
func (response *Response) leaderTagReader(s *scanner, leaderTag int) func(tag, size int) bool {
	return func(tag, _ int) bool {
		if tag == leaderTag {
			response.readCurrentLeader(s)
		}
		return tag == leaderTag
	}
}

// scanUpToEndpoints reads the body of a Produce, Fetch or ShareFetch response up to its node endpoints. Those are an
// array in ShareFetch, and top-level tag 0 in the others.
func (response *Response) scanUpToEndpoints(s *scanner) error {
	switch response.Key {
	case codec.KeyProduce:
		response.scanProduce(s)
	case codec.KeyFetch:
		response.scanFetch(s)
	case codec.KeyShareFetch:
		response.scanShareFetch(s)
	}
	return s.err
}

// scanProduce reads ProduceResponse v10 to v13.
func (response *Response) scanProduce(s *scanner) {
	s.forEachElement(func() {
		var topic codec.UUID
		confirmed := false
		if response.Version >= 13 {
			topic = s.readUUID()
		} else {
			s.readCompactString()
		}

		s.forEachElementWithTags(response.leaderTagReader(s, 0), func() {
			s.readInt32() // index
			confirmed = codeConfirmsTopic(s.readInt16()) || confirmed
			// base offset, log append time, log start offset
			s.skipBytes(8 + 8 + 8)
			s.forEachElement(func() { s.readInt32(); s.readCompactString() }) // record errors
			s.readCompactString()                                             // error message
		})

		if confirmed && response.Version >= 13 && s.err == nil {
			response.confirmTopicID(topic)
		}
	})
	response.ThrottleMs = s.readInt32()
}

// scanFetch reads FetchResponse v16 to v18.
func (response *Response) scanFetch(s *scanner) {
	s.skipBytes(4 + 2 + 4) // throttle time, error, session id
	s.forEachElement(func() {
		s.readUUID()
		s.forEachElementWithTags(response.leaderTagReader(s, 1), func() {
			// index, error, high watermark, last stable offset, log start offset
			s.skipBytes(4 + 2 + 8 + 8 + 8)
			s.forEachElement(func() { s.skipBytes(16) }) // aborted transactions
			s.readInt32()                                // preferred read replica
			s.skipBytes(max(0, s.readUvarint()-1))       // records
		})
	})
}

// scanShareFetch reads ShareFetchResponse v0 to v2.
func (response *Response) scanShareFetch(s *scanner) {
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
				response.recordPartError(PartError{
					Partition: policy.PartitionID{Topic: topic, Index: result.Partition},
					Code:      fetchError,
					Message:   string(message),
				}, nil)
			}

			result.ErrorCode = s.readInt16()
			// a broker leaves 0 for what was not asked
			confirmed = confirmed || (codeConfirmsTopic(fetchError) && codeConfirmsTopic(result.ErrorCode))

			if message := s.readCompactString(); response.CollectResults {
				result.ErrorMessage = string(message)
			}

			response.readCurrentLeader(s)
			records := s.readBytesIfBuffered(max(0, s.readUvarint()-1))
			if response.readAcquiredRanges(s, policy.PartitionID{Topic: topic, Index: result.Partition}, records) {
				confirmed = true
			}
			if response.CollectResults && s.err == nil {
				response.Reply.Partitions = append(response.Reply.Partitions, result)
			}
		})

		if confirmed && s.err == nil {
			response.confirmTopicID(topic)
		}
	})
}

// readAcquiredRanges reads the acquired ranges of a partition, and reports whether it has begun a delivery.
func (response *Response) readAcquiredRanges(
	s *scanner,
	partition policy.PartitionID,
	records []byte,
) (deliveryBegun bool) {
	s.forEachElement(func() {
		r := leases.Range{First: s.readInt64(), Last: s.readInt64(), Count: s.readInt16()}
		if response.Delivered == nil {
			return
		}
		if !deliveryBegun {
			response.Delivered.BeginPartition(partition, records)
			deliveryBegun = true
		}
		response.Delivered.AddRange(r)
	})
	return deliveryBegun
}
