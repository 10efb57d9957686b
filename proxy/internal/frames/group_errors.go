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

func (a *Response) noteError(e PartError, message *string) {
	if e.Code == 0 || len(a.Errors) == maxErrors {
		return
	}
	if message != nil {
		e.Message = *message
	}
	a.Errors = append(a.Errors, e)
}

// GroupNames reads the names in a ShareGroupHeartbeat or FindCoordinator request. prefix is the part of the frame that has arrived, and needsMore says that it ends too early. ok is false unless the request is about groups. From version 4 on, the groups of a FindCoordinator are left to its answer.
func GroupNames(p []byte, key, version int16, frame int) (group, member []byte, ok, more bool) {
	s := scanner{p: p, at: 12, left: frame - len(p)}
	s.skip(max(0, int(s.int16()))) // client id
	switch {
	case key == codec.KeyShareGroupHeartbeat:
		s.tags(nil)
		group = s.text()
		member = s.text()
	case version < 3:
		group = s.take(max(0, int(s.int16())))
	case version == 3:
		s.tags(nil)
		group = s.text()
	default:
		s.tags(nil)
	}
	otherKeyType := key == codec.KeyFindCoordinator && version > 0 && s.uint8() != 0
	return group, member, s.err == nil && !otherKeyType, s.err == errMore
}

// HeartbeatError reads the error in the answer to a ShareGroupHeartbeat.
func HeartbeatError(frame []byte) (code int16, message string, ok bool) {
	s := scanner{p: frame}
	s.skip(8) // size and correlation id
	s.tags(nil)
	s.int32() // throttle time
	code = s.int16()
	message = string(s.text())
	return code, message, s.err == nil
}
