package frames

import (
	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/proxy/internal/leases"
)

// leaderAt is the position at which a partition's current leader is written.
type leaderAt struct {
	at int
	id int32
}

func (a *Response) leader(s *scanner) {
	at := s.at
	id := s.int32()
	s.int32() // leader epoch
	if a.leaders != nil && s.err == nil && id != -1 {
		a.leaders = append(a.leaders, leaderAt{at, id})
	}
	s.tags(nil)
}

// leaderTag returns a function that reads the current leader from the tagged field with this number.
func (a *Response) leaderTag(s *scanner, number int) func(tag, size int) bool {
	return func(tag, _ int) bool {
		if tag == number {
			a.leader(s)
		}
		return tag == number
	}
}

// walk reads the body of a Produce, Fetch or ShareFetch answer up to its node endpoints. Those are an array in
// ShareFetch, and top-level tag 0 in the others.
func (a *Response) walk(s *scanner) error {
	switch a.Key {
	case codec.KeyProduce:
		a.produce(s)
	case codec.KeyFetch:
		a.fetch(s)
	case codec.KeyShareFetch:
		a.shareFetch(s)
	}
	return s.err
}

// produce reads ProduceResponse v10 to v13.
func (a *Response) produce(s *scanner) {
	s.each(func() {
		var topic codec.UUID
		confirmed := false
		if a.Version >= 13 {
			topic = s.uuid()
		} else {
			s.text()
		}
		s.eachKnowing(a.leaderTag(s, 0), func() {
			s.int32() // index
			confirmed = confirms(s.int16()) || confirmed
			s.skip(8 + 8 + 8)                      // base offset, log append time, log start offset
			s.each(func() { s.int32(); s.text() }) // record errors
			s.text()                               // error message
		})
		if confirmed && a.Version >= 13 && s.err == nil {
			a.confirm(topic)
		}
	})
	a.ThrottleMs = s.int32()
}

// fetch reads FetchResponse v16 to v18.
func (a *Response) fetch(s *scanner) {
	s.skip(4 + 2 + 4) // throttle time, error, session id
	s.each(func() {
		s.uuid()
		s.eachKnowing(a.leaderTag(s, 1), func() {
			s.skip(4 + 2 + 8 + 8 + 8)     // index, error, high watermark, last stable offset, log start offset
			s.each(func() { s.skip(16) }) // aborted transactions
			s.int32()                     // preferred read replica
			s.skip(max(0, s.uvarint()-1)) // records
		})
	})
}

// shareFetch reads ShareFetchResponse v0 to v2.
func (a *Response) shareFetch(s *scanner) {
	a.ThrottleMs = s.int32()
	a.Reply.ErrorCode = s.int16()
	a.Reply.ErrorMessage = string(s.text())
	if a.Version >= 1 {
		a.Reply.LockTimeoutMs = s.int32()
	}
	s.each(func() {
		topic := s.uuid()
		confirmed := false
		s.each(func() {
			result := policy.PartitionResult{TopicID: topic, Partition: s.int32()}
			fetchError := s.int16()
			if message := s.text(); fetchError != 0 {
				a.noteError(PartError{Partition: policy.PartitionID{Topic: topic, Index: result.Partition}, Code: fetchError, Message: string(message)}, nil)
			}
			result.ErrorCode = s.int16()
			confirmed = confirmed || confirms(fetchError) && confirms(result.ErrorCode) // a broker leaves 0 for what was not asked
			if message := s.text(); a.Collect {
				result.ErrorMessage = string(message)
			}
			a.leader(s)
			records := s.view(max(0, s.uvarint()-1))
			if a.acquired(s, policy.PartitionID{Topic: topic, Index: result.Partition}, records) {
				confirmed = true
			}
			if a.Collect && s.err == nil {
				a.Reply.Partitions = append(a.Reply.Partitions, result)
			}
		})
		if confirmed && s.err == nil {
			a.confirm(topic)
		}
	})
}

// acquired reads the acquired ranges of a partition, and reports whether it has begun a delivery.
func (a *Response) acquired(s *scanner, at policy.PartitionID, records []byte) (begun bool) {
	s.each(func() {
		r := leases.Range{First: s.int64(), Last: s.int64(), Count: s.int16()}
		if a.Delivers == nil {
			return
		}
		if !begun {
			a.Delivers.Begin(at, records)
			begun = true
		}
		a.Delivers.Add(r)
	})
	return begun
}
