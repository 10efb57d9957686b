package plain

import (
	"encoding/binary"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/policy"
)

// Limits of a plain request. The audit summarises a request that is a little larger.
const (
	maxFrame      = 4 << 10 // bytes
	maxPartitions = 8       // with acknowledgements
	maxRanges     = 64
)

// Request is a ShareFetch or a ShareAcknowledge of version 1 or 2 that is plain:
//
//   - It is exact, has no tags, and forgets no partitions. Its client id is not empty.
//   - It neither closes the session nor renews locks. A ShareAcknowledge acknowledges something.
//   - It has only Accepts, Releases and Rejects, in ascending order, and acknowledges no partition twice.
type Request struct {
	Carrier       policy.Carrier
	Key, Version  int16
	CorrelationID int32
	SessionEpoch  int32
	Partitions    []Partition // those with acknowledgements
	ranges        []Range     // of all partitions
	frameSize     int

	// Names has client id, group and member in their encoded form, to compare them at once. It points into the frame.
	Names []byte
}

// Partition has the acknowledgements for one partition.
type Partition struct {
	policy.PartitionID
	Ranges []Range // not empty
}

// Range is a run of offsets with one type, within one batch. It includes both ends.
type Range struct {
	First, Last int64
	Type        int8
}

// Read reads a whole frame, and reports whether it is a plain request.
func (r *Request) Read(frame []byte) bool {
	const clientIDAt = 12
	if len(frame) > maxFrame || len(frame) < clientIDAt+2 {
		return false
	}
	r.frameSize = len(frame)
	r.Key = int16(binary.BigEndian.Uint16(frame[4:]))
	r.Version = int16(binary.BigEndian.Uint16(frame[6:]))
	r.CorrelationID = int32(binary.BigEndian.Uint32(frame[8:]))
	if r.Version != 1 && r.Version != 2 {
		return false
	}
	at := namesEnd(frame, clientIDAt)
	if at == 0 || at+4 > len(frame) {
		return false
	}
	r.Names = frame[clientIDAt:at]
	r.SessionEpoch = int32(binary.BigEndian.Uint32(frame[at:]))
	at += 4

	end := "\x00" // no tags
	switch r.Key {
	case codec.KeyShareFetch:
		r.Carrier = policy.ShareFetch
		at += 5*4 + int(r.Version-1) // limits of the fetch, and ShareAcquireMode since version 2
		end = "\x01\x00"             // nor forgotten topics
	case codec.KeyShareAcknowledge:
		r.Carrier = policy.ShareAcknowledge
	default:
		return false
	}
	if r.Version == 2 {
		if !isZero(frame, at) { // IsRenewAck
			return false
		}
		at++
	}
	topicsEnd := len(frame) - len(end)
	if r.SessionEpoch < 0 || at >= topicsEnd || string(frame[topicsEnd:]) != end {
		return false
	}
	return r.readTopics(frame[at:topicsEnd]) && (len(r.Partitions) > 0 || r.Carrier == policy.ShareFetch)
}

// namesEnd returns where client id, tags of the header, group and member end, or 0 if they are not plain.
func namesEnd(frame []byte, at int) int {
	size := int(int16(binary.BigEndian.Uint16(frame[at:])))
	at += 2 + size
	if size <= 0 || !isZero(frame, at) {
		return 0
	}
	at++
	for range 2 {
		size = length(frame, at)
		if size < 0 {
			return 0
		}
		at += 1 + size
	}
	return at
}

// isZero reports whether b has a zero at an index, which also stands for a section without tags.
func isZero(b []byte, at int) bool { return at < len(b) && b[at] == 0 }

// length returns the length of a compact string or array if it has one byte. It returns -1 for all others, and for null.
func length(b []byte, at int) int {
	if at >= len(b) || b[at] >= 0x80 {
		return -1
	}
	return int(b[at]) - 1
}

// readTopics reports whether b has a plain array of topics, and nothing else.
func (r *Request) readTopics(b []byte) bool {
	r.Partitions = r.Partitions[:0]
	r.ranges = r.ranges[:0]
	topics := length(b, 0)
	at := 1
	for range topics {
		partitions := length(b, at+len(codec.UUID{}))
		if partitions < 0 {
			return false
		}
		topic := codec.UUID(b[at:])
		at += len(topic) + 1
		for range partitions {
			at = r.readPartition(topic, b, at)
			if at == 0 {
				return false
			}
		}
		if !isZero(b, at) {
			return false
		}
		at++
	}
	return topics >= 0 && at == len(b)
}

// readPartition returns where a partition ends, or 0 if it is not plain.
func (r *Request) readPartition(topic codec.UUID, b []byte, at int) int {
	batches := length(b, at+4)
	if batches < 0 {
		return 0
	}
	id := policy.PartitionID{Topic: topic, Index: int32(binary.BigEndian.Uint32(b[at:]))}
	at += 4 + 1
	for i := range r.Partitions {
		if r.Partitions[i].PartitionID == id { // even an entry without batches replaces the earlier one
			return 0
		}
	}
	start := len(r.ranges)
	previous := int64(-1)
	for range batches {
		at = r.readBatch(b, at, previous)
		if at == 0 {
			return 0
		}
		previous = r.ranges[len(r.ranges)-1].Last
	}
	if batches > 0 {
		if len(r.Partitions) == maxPartitions {
			return 0
		}
		r.Partitions = append(r.Partitions, Partition{id, r.ranges[start:]})
	}
	if !isZero(b, at) {
		return 0
	}
	return at + 1
}

// readBatch adds the ranges of a batch that must begin after an offset. It returns where the batch ends, or 0.
func (r *Request) readBatch(b []byte, at int, previous int64) int {
	const smallest = 8 + 8 + 1 + 1 + 1 // offsets, one type with its length, and tags
	if at+smallest > len(b) {
		return 0
	}
	first := int64(binary.BigEndian.Uint64(b[at:]))
	last := int64(binary.BigEndian.Uint64(b[at+8:]))
	at += 16
	count := int(b[at]) - 1
	if b[at] >= 0x80 { // a type for each of several hundred records is usual
		at++
		count = int(b[at-1]&0x7f) + length(b, at)<<7 + 0x7f
		if count < 0x7f {
			return 0
		}
	}
	at++
	if first <= previous || first > last || count < 1 || count > 1 && int64(count-1) != last-first || !isZero(b, at+count) {
		return 0
	}

	types := b[at : at+count]
	for start := 0; start < count; {
		run := Range{First: first + int64(start), Last: last, Type: int8(types[start])}
		for start++; start < count; start++ {
			if int8(types[start]) != run.Type {
				run.Last = first + int64(start) - 1
				break
			}
		}
		if run.Type < policy.Accept || run.Type > policy.Reject || len(r.ranges) == maxRanges {
			return 0
		}
		r.ranges = append(r.ranges, run)
	}
	return at + count + 1
}

// Ranges returns the number of ranges in all partitions.
func (r *Request) Ranges() int { return len(r.ranges) }

// SplitNames returns the parts of Names.
func (r *Request) SplitNames() (clientID, group, member []byte) {
	clientID = r.Names[2:][:binary.BigEndian.Uint16(r.Names)]
	rest := r.Names[2+len(clientID)+1:]
	return clientID, rest[1:rest[0]], rest[1+rest[0]:]
}
