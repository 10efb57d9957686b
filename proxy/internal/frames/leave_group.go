package frames

import (
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// LeaveEpoch is the member epoch of a ShareGroupHeartbeat with which a member leaves its group.
const LeaveEpoch = -1

// removedIntervalMs is the time between the heartbeats of a member that is kept out of its group. It rejoins with the
// first one that passes unchanged.
const removedIntervalMs = 2000

// LeaveGroup changes a ShareGroupHeartbeat so that its member leaves the group. It reports whether it could read the
// frame.
func LeaveGroup(frame []byte, bodyOffset int) bool {
	s := scanner{buf: frame, pos: bodyOffset}
	s.readCompactString() // group id
	s.readCompactString() // member id
	s.readInt32()
	if s.err != nil {
		return false
	}
	setInt32(frame, s.pos-4, LeaveEpoch)
	return true
}

// HideLeave returns the response for a member that does not know that it has left its group: it keeps its epoch, and
// has no partitions. The result is nil if the broker has refused the leave. The client then gets that error.
func HideLeave(frame []byte, bodyOffset int, version int16, member string, epoch int32) ([]byte, error) {
	resp := kmsg.NewPtrShareGroupHeartbeatResponse()
	if err := decodeStrictly(resp, version, frame[bodyOffset:]); err != nil {
		return nil, fmt.Errorf("read the response to a heartbeat: %w", err)
	}
	if resp.ErrorCode != 0 && resp.ErrorCode != kerr.UnknownMemberID.Code &&
		resp.ErrorCode != kerr.GroupIDNotFound.Code {
		return nil, nil
	}

	resp.ErrorMessage = nil
	if resp.ErrorCode == kerr.GroupIDNotFound.Code && epoch != LeaveEpoch {
		// The empty group was deleted. librdkafka would end at that error, now or when the heartbeats pass again. After
		// this one, the member joins, which creates the group.
		resp.ErrorCode = kerr.UnknownMemberID.Code
		return replaceBody(frame, bodyOffset, resp)
	}

	resp.ErrorCode = 0
	resp.MemberID = &member
	resp.MemberEpoch = epoch

	if epoch != LeaveEpoch {
		resp.HeartbeatIntervalMillis = removedIntervalMs
		resp.Assignment = new(kmsg.NewShareGroupHeartbeatResponseAssignment())
	}
	return replaceBody(frame, bodyOffset, resp)
}
