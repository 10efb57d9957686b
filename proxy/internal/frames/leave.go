package frames

import (
	"encoding/binary"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/policy"
)

// TakeNothing changes a ShareFetch so that the broker applies its acknowledgements but delivers no records. body is the
// offset of the body. It returns false for version 0, which has no MaxRecords.
func TakeNothing(frame []byte, body int, version int16) bool {
	s := scanner{p: frame, at: body}
	s.text() // group id
	s.text() // member id
	s.skip(4 * 4)
	if version == 0 || s.err != nil || len(frame)-s.at < 4 {
		return false
	}
	binary.BigEndian.PutUint32(frame[s.at:], 0)
	return true
}

// TakeOne lowers the MaxRecords of a ShareFetch to 1. Before version 2, brokers still deliver a whole batch.
func TakeOne(frame []byte, body int, version int16) {
	const modeAt, recordLimit = 2 * 4, 1 // ShareAcquireMode follows MaxRecords and BatchSize
	s := scanner{p: frame, at: body}
	s.text() // group id
	s.text() // member id
	s.skip(4 * 4)
	if version == 0 || s.err != nil || len(frame)-s.at <= modeAt || int32(binary.BigEndian.Uint32(frame[s.at:])) < 1 {
		return
	}
	binary.BigEndian.PutUint32(frame[s.at:], 1)
	if version >= 2 {
		frame[s.at+modeAt] = recordLimit
	}
}

// MaxWaitMs returns for how long a ShareFetch lets the broker wait for records.
func MaxWaitMs(frame []byte, body int) int32 {
	s := scanner{p: frame, at: body}
	s.text()  // group id
	s.text()  // member id
	s.skip(4) // epoch
	return max(0, s.int32())
}

// TakeAtMost lowers the MaxBytes of a ShareFetch. Brokers still deliver the first batch, whatever its size.
func TakeAtMost(frame []byte, body int, bytes int32) {
	s := scanner{p: frame, at: body}
	s.text()      // group id
	s.text()      // member id
	s.skip(3 * 4) // epoch, MaxWaitMs and MinBytes
	if s.err != nil || len(frame)-s.at < 4 {
		return
	}
	asked := int32(binary.BigEndian.Uint32(frame[s.at:]))
	binary.BigEndian.PutUint32(frame[s.at:], uint32(min(asked, bytes)))
}

// EndSession returns a ShareAcknowledge that ends the share session of the member that sent a ShareFetch. frame is that
// ShareFetch, and body the offset of its body. The new request has the same version and header.
func EndSession(req *policy.Request, frame []byte, body int, version int16) []byte {
	m := codec.ShareAcknowledgeRequest{GroupID: req.GroupID, MemberID: req.MemberID, ShareSessionEpoch: -1}
	out := append(make([]byte, 0, len(frame)), frame[:body]...)
	binary.BigEndian.PutUint16(out[4:], uint16(codec.KeyShareAcknowledge))
	return sized(m.Append(out, version))
}
