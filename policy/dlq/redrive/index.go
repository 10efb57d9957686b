package redrive

import (
	"cmp"
	"encoding/binary"
	"hash/crc32"
	"hash/maphash"
	"slices"
	"strings"

	"github.com/ackproxy/ackproxy/policy/dlq/internal/history"
)

// recordIndex has one state for each source record and target. It keeps only hashes, since there may be millions.
//
// A recreated topic and an unclean leader election use the same offsets for other records. So one position can have
// several records. Their topic ids and checksums tell them apart: dead letters of brokers, Spring and Connect have no
// topic id, and dead letters without a payload have no checksum.
type recordIndex struct {
	states   map[indexKey]recordState
	topicIDs map[string]uint32
}

// indexKey is a hash of 96 bits, and the number of the record among those at the same position.
type indexKey [4]uint32

func (k indexKey) compare(other indexKey) int { return slices.Compare(k[:], other[:]) }

// recordState is what a run knows about a source record.
type recordState struct {
	topicID, checksum uint32 // 0: not known
	value             uint32 // for the owner of the index, which so needs no second map
	groupBits         uint16 // a bit for each group that has a dead letter; see failedGroups
	selectedGroupBits uint16 // a bit for each group whose dead letter the run has selected
	payloadRank       uint8  // rank of the fullest dead letter
	flags             uint8
}

// The flags of a recordState.
const (
	flagSelected = 1 << iota // the filter selects one of its dead letters, which no Accept has cancelled
	flagReplayed             // it is in the target already
)

var indexSeeds = [2]maphash.Seed{maphash.MakeSeed(), maphash.MakeSeed()}

func newRecordIndex() *recordIndex {
	return &recordIndex{states: map[indexKey]recordState{}, topicIDs: map[string]uint32{"": 0}}
}

// lookupState returns the state of the record that entry names, with what entry adds to its identity. It stores
// nothing.
func (i *recordIndex) lookupState(entry *history.Entry) (key indexKey, state recordState, found bool) {
	id, known := i.topicIDs[entry.TopicID]
	if !known {
		id = uint32(len(i.topicIDs))
		i.topicIDs[strings.Clone(entry.TopicID)] = id
	}

	at := struct {
		topic, target string
		partition     int32
		offset        int64
	}{topic: entry.Topic, target: entry.Target, partition: entry.Partition, offset: entry.Offset}

	a := maphash.Comparable(indexSeeds[0], at)
	b := maphash.Comparable(indexSeeds[1], at)
	key = indexKey{uint32(a), uint32(a >> 32), uint32(b)}
	for probes := 0; ; probes++ {
		state, found = i.states[key]
		if !found || state.mayBeSameRecord(id, entry.Checksum) {
			state.topicID, state.checksum = cmp.Or(state.topicID, id), cmp.Or(state.checksum, entry.Checksum)
			return key, state, found
		}
		key[3] = nextProbeSlot(key[3], probes, id, entry.Checksum)
	}
}

// add stores the record that entry names, and reports whether it is new.
func (i *recordIndex) add(entry *history.Entry) (key indexKey, isNew bool) {
	key, state, found := i.lookupState(entry)
	i.states[key] = state
	return key, !found
}

// nextProbeSlot returns the next slot to probe. After a few records at one position, the sequence depends on the
// record, so that a tool that writes the same offset into all its dead letters does not make the search quadratic.
func nextProbeSlot(slot uint32, probes int, id, checksum uint32) uint32 {
	const linear = 8
	switch probes {
	case linear:
		return cmp.Or(id, checksum) | 1<<31
	case 2 * linear: // many records share the topic id too
		return cmp.Or(checksum, id) | 1<<31
	}
	return slot + 1
}

func (state recordState) mayBeSameRecord(id, checksum uint32) bool {
	return !areKnownAndDifferent(state.topicID, id) && !areKnownAndDifferent(state.checksum, checksum)
}

func areKnownAndDifferent(a, b uint32) bool { return a != 0 && b != 0 && a != b }

// setFlagsIfPresent sets flags of a record if its position is in the index. The record itself may be new, because
// the source topic can have another record at that position than the dead letters have.
func (i *recordIndex) setFlagsIfPresent(entry *history.Entry, flags uint8) {
	key, state, found := i.lookupState(entry)
	if sharesPosition := key[3] != 0; found || sharesPosition {
		state.flags |= flags
		i.states[key] = state
	}
}

// checksumKeyAndValue returns the CRC-32 of the key's length, the key and the value. It is never 0.
func checksumKeyAndValue(key, value []byte) uint32 {
	sum := crc32.ChecksumIEEE(binary.BigEndian.AppendUint32(nil, uint32(len(key))))
	return max(1, crc32.Update(crc32.Update(sum, crc32.IEEETable, key), crc32.IEEETable, value))
}
