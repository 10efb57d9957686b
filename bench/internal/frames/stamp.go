package frames

import (
	"bytes"
	"encoding/binary"
)

// A correlation id has the number of the member in its low bits, and the number of the member's request in the others.
const (
	memberBits = 14
	// MaxMembers is the number of members that ids can tell apart.
	MaxMembers = 1 << memberBits
	// offsetsPerID is how many offsets of a partition belong to each id.
	offsetsPerID = 128
)

// Placeholders stand in a frame for what Stamp fills in. They occur nowhere else in it.
const (
	first        int64 = 0x7a6b5c4d3e2f1000 // the first offset of an answer; later ones differ in the last byte
	ownPartition int32 = 0x7a7b7c7d
	member             = "c5GrdSy3RrOPkDlZde####" // as long as the id of a Java member
)

// The offset of the correlation id in a frame.
const (
	requestID  = 8
	responseID = 4
)

// ID returns the correlation id for a request of a member.
func ID(member int, request int32) int32 { return request<<memberBits | int32(member) }

// Frame is a request or an answer with its size prefix. Copy the bytes, and call Stamp on the copy.
type Frame struct {
	Bytes []byte

	idAt                int
	offsets, partitions []int // places of the placeholders
	members             []int
}

func newFrame(b []byte, idAt int) Frame {
	offset := binary.BigEndian.AppendUint64(nil, uint64(first))
	partition := binary.BigEndian.AppendUint32(nil, uint32(ownPartition))
	return Frame{Bytes: sized(b), idAt: idAt, offsets: places(b, offset[:7]), partitions: places(b, partition), members: places(b, []byte(member))}
}

// places returns where a placeholder occurs.
func places(b, placeholder []byte) (all []int) {
	for at := 0; ; at++ {
		next := bytes.Index(b[at:], placeholder)
		if next < 0 {
			return all
		}
		at += next
		all = append(all, at)
	}
}

// Stamp fills in all that follows from a correlation id. An answer delivers the offsets of its id. A request acknowledges
// those of the member's previous id.
func (f *Frame) Stamp(b []byte, id int32) {
	const letters = "ABCDEFGHIJKLMNOP"
	binary.BigEndian.PutUint32(b[f.idAt:], uint32(id))
	number := uint32(id) % MaxMembers
	delivery := uint32(id)
	if f.idAt == requestID {
		delivery -= MaxMembers
	}
	for _, at := range f.offsets {
		binary.BigEndian.PutUint64(b[at:], uint64(delivery)*offsetsPerID+uint64(f.Bytes[at+7]))
	}
	for _, at := range f.partitions {
		binary.BigEndian.PutUint32(b[at:], number%Partitions)
	}
	for _, at := range f.members {
		digits := b[at+len(member)-4:][:4]
		for i := range digits {
			digits[i] = letters[number>>(4*i)%16]
		}
	}
}
