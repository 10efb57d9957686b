package redrive

import (
	"cmp"
	"encoding/binary"
	"hash/crc32"
	"hash/maphash"
	"strings"

	"github.com/ackproxy/ackproxy/policy/dlq/internal/history"
)

// index has one state for each source record and target. It keeps only hashes, since there may be millions.
//
// A topic that is created again uses the same offsets for other records. So one position can have several records. Their topic ids tell them apart, or else their checksums: dead letters of brokers, Spring and Connect have no topic id.
type index struct {
	states   map[indexKey]state
	topicIDs map[string]uint32
}

// indexKey is a hash of 96 bits, and the number of the record among those at the same position.
type indexKey [4]uint32

// state is what a run knows about a source record.
type state struct {
	topicID, checksum uint32 // 0: not known
	groups            uint16 // a bit for each group that has a dead letter; see bystanders
	rank              uint8  // rank of the fullest dead letter
	flags             uint8
}

// The flags of a recordState.
const (
	selected = 1 << iota // the filter selects one of its dead letters, which no Accept has cancelled
	returned             // it is in the target already
)

var indexSeeds = [2]maphash.Seed{maphash.MakeSeed(), maphash.MakeSeed()}

func newIndex() *index {
	return &index{states: map[indexKey]state{}, topicIDs: map[string]uint32{"": 0}}
}

// find returns the state of the record that entry names, with what entry adds to its identity. It stores nothing.
func (x *index) find(e *history.Entry) (key indexKey, s state, found bool) {
	id, known := x.topicIDs[e.TopicID]
	if !known {
		id = uint32(len(x.topicIDs))
		x.topicIDs[strings.Clone(e.TopicID)] = id
	}
	at := struct {
		topic, target string
		partition     int32
		offset        int64
	}{e.Topic, e.Target, e.Partition, e.Offset}
	a := maphash.Comparable(indexSeeds[0], at)
	b := maphash.Comparable(indexSeeds[1], at)
	for key = (indexKey{uint32(a), uint32(a >> 32), uint32(b)}); ; key[3] = nextVariant(key[3], id, e.Checksum) {
		s, found = x.states[key]
		if !found || s.matches(id, e.Checksum) {
			s.topicID, s.checksum = cmp.Or(s.topicID, id), cmp.Or(s.checksum, e.Checksum)
			return key, s, found
		}
	}
}

// nextVariant returns the next slot to probe. After a few records at one position, the sequence depends on the record, so that a tool that writes the same offset into all its dead letters does not make the search quadratic.
func nextVariant(n, id, checksum uint32) uint32 {
	const linear = 8
	if n == linear {
		return cmp.Or(id, checksum) | 1<<31
	}
	return n + 1
}

func (s state) matches(id, checksum uint32) bool {
	if s.topicID != 0 && id != 0 {
		return s.topicID == id
	}
	return s.checksum == 0 || checksum == 0 || s.checksum == checksum
}

// mark sets flags of a record if it is in the index, and returns its state.
func (x *index) mark(e *history.Entry, flags uint8) state {
	key, s, found := x.find(e)
	if found {
		s.flags |= flags
		x.states[key] = s
	}
	return s
}

// checksum returns the CRC-32 of the key's length, the key and the value. It is never 0.
func checksum(key, value []byte) uint32 {
	sum := crc32.ChecksumIEEE(binary.BigEndian.AppendUint32(nil, uint32(len(key))))
	return max(1, crc32.Update(crc32.Update(sum, crc32.IEEETable, key), crc32.IEEETable, value))
}
