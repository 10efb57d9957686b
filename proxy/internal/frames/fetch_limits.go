package frames

import (
	"encoding/binary"
	"slices"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/policy"
)

// The offsets of the fields of a ShareFetch, from the end of its member id.
const (
	maxWaitAt     = 4
	maxBytesAt    = 12
	maxRecordsAt  = 16 // this and the next since version 1
	batchSizeAt   = 20
	acquireModeAt = 24 // this and IsRenewAck since version 2
)

// RecordLimitVersion is the first version of ShareFetch with the mode record_limit (KIP-1206).
const RecordLimitVersion = 2

// fetchFields returns the offset that follows the member id of a ShareFetch. The frame must have been decoded.
func fetchFields(frame []byte, body int) int {
	s := scanner{p: frame, at: body}
	s.text() // group id
	s.text() // member id
	return s.at
}

func int32At(frame []byte, at int) int32 { return int32(binary.BigEndian.Uint32(frame[at:])) }

func setInt32(frame []byte, at int, n int32) { binary.BigEndian.PutUint32(frame[at:], uint32(n)) }

// MaxWaitMs returns for how long a decoded ShareFetch lets the broker wait for records.
func MaxWaitMs(frame []byte, body int) int32 {
	return max(0, int32At(frame, fetchFields(frame, body)+maxWaitAt))
}

// MaxRecords returns how many records a decoded ShareFetch asks for. Version 0 has no such field, and brokers refuse it.
func MaxRecords(frame []byte, body int, version int16) int32 {
	if version == 0 {
		return 0
	}
	return int32At(frame, fetchFields(frame, body)+maxRecordsAt)
}

// TakeNothing changes a decoded ShareFetch so that the broker applies its acknowledgements but delivers no records.
//
// With MaxRecords 0, brokers since 4.2 do not look at the partitions at all. A group that has never read one would then start
// at the latest offset of the time when it may fetch again, and skip all before. With initialize, MaxRecords is -1, for which
// brokers set the start offset, and also acquire nothing.
func TakeNothing(frame []byte, body int, version int16, initialize bool) {
	if MaxRecords(frame, body, version) <= 0 {
		return
	}
	var records int32
	if initialize {
		records = -1
	}
	setInt32(frame, fetchFields(frame, body)+maxRecordsAt, records)
}

// TakeRecords lets a decoded ShareFetch take at most so many records, in the mode record_limit. Version 1 has no such mode, so
// if the broker has it, the result is a frame in version 2, whose answer has the same form. Otherwise the result is nil, and a
// fetch in version 1 still gets whole batches.
func TakeRecords(frame []byte, body int, version int16, records int32, brokerHasMode bool) (instead []byte) {
	const recordLimit, noRenew = 1, 0
	records = min(records, MaxRecords(frame, body, version))
	if records <= 0 {
		return nil
	}
	at := fetchFields(frame, body)
	setInt32(frame, at+maxRecordsAt, records)
	setInt32(frame, at+batchSizeAt, min(records, int32At(frame, at+batchSizeAt)))
	switch {
	case version >= RecordLimitVersion:
		frame[at+acquireModeAt] = recordLimit
	case brokerHasMode:
		instead = slices.Concat(frame[:at+acquireModeAt], []byte{recordLimit, noRenew}, frame[at+acquireModeAt:])
		binary.BigEndian.PutUint16(instead[6:], RecordLimitVersion)
		return sized(instead)
	}
	return nil
}

// TakeAtMost lowers the MaxBytes of a decoded ShareFetch. Brokers still deliver the first batch, whatever its size.
func TakeAtMost(frame []byte, body int, bytes int32) {
	at := fetchFields(frame, body) + maxBytesAt
	setInt32(frame, at, min(bytes, int32At(frame, at)))
}

// WaitAtMost lowers the MaxWaitMs of a decoded ShareFetch.
func WaitAtMost(frame []byte, body int, ms int32) {
	at := fetchFields(frame, body) + maxWaitAt
	setInt32(frame, at, min(ms, int32At(frame, at)))
}

// EndSession returns a ShareAcknowledge that ends the share session of the member that sent a ShareFetch. frame is that ShareFetch. The new request has the same version and header.
func EndSession(req *policy.Request, frame []byte, body int, version int16) []byte {
	m := codec.ShareAcknowledgeRequest{GroupID: req.GroupID, MemberID: req.MemberID, ShareSessionEpoch: -1}
	out := append(make([]byte, 0, len(frame)), frame[:body]...)
	binary.BigEndian.PutUint16(out[4:], uint16(codec.KeyShareAcknowledge))
	return sized(m.Append(out, version))
}
