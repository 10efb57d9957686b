package frames

import (
	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/policy"
)

// maxErrors limits Response.Errors, because a request can invent any number of partitions or groups.
const maxErrors = 1024

// PartError is the broker's error for one partition of a ShareFetch, or one key of a FindCoordinator.
type PartError struct {
	Partition policy.PartitionID
	Key       string // from version 4 on
	Code      int16
	Message   string
}

func (response *Response) recordPartError(e PartError, message *string) {
	if e.Code == 0 || len(response.Errors) == maxErrors {
		return
	}
	if message != nil {
		e.Message = *message
	}
	response.Errors = append(response.Errors, e)
}

// GroupNames reads the names in a ShareGroupHeartbeat or FindCoordinator request. prefix is the part of the frame that
// has arrived, and needsMore says that it ends too early. ok is false unless the request is about groups. From version
// 4 on, the groups of a FindCoordinator are left to its response.
func GroupNames(prefix []byte, key, version int16, frameSize int) (group, member []byte, ok, needsMore bool) {
	s := scanner{buf: prefix, pos: 12, unbuffered: frameSize - len(prefix)}
	s.skipBytes(max(0, int(s.readInt16()))) // client id
	switch {
	case key == codec.KeyShareGroupHeartbeat:
		s.readTaggedFields(nil)
		group = s.readCompactString()
		member = s.readCompactString()
	case version < 3:
		group = s.readBytes(max(0, int(s.readInt16())))
	case version == 3:
		s.readTaggedFields(nil)
		group = s.readCompactString()
	default:
		s.readTaggedFields(nil)
	}

	otherKeyType := key == codec.KeyFindCoordinator && version > 0 && s.readUint8() != 0
	return group, member, s.err == nil && !otherKeyType, s.err == errNeedMoreBytes
}

// HeartbeatError reads the error in the response to a ShareGroupHeartbeat.
func HeartbeatError(frame []byte) (code int16, message string, ok bool) {
	s := scanner{buf: frame}
	s.skipBytes(8) // size and correlation id
	s.readTaggedFields(nil)
	s.readInt32() // throttle time
	code = s.readInt16()
	message = string(s.readCompactString())
	return code, message, s.err == nil
}
