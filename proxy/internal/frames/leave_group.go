package frames

import (
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// LeaveEpoch is the member epoch of a ShareGroupHeartbeat with which a member leaves its group.
const LeaveEpoch = -1

// removedIntervalMs is the time between the heartbeats of a member that is kept out of its group. It rejoins with the first one
// that passes unchanged.
const removedIntervalMs = 2000

// LeaveGroup changes a ShareGroupHeartbeat so that its member leaves the group. It reports whether it could read the frame.
func LeaveGroup(frame []byte, body int) bool {
	s := scanner{p: frame, at: body}
	s.text() // group id
	s.text() // member id
	s.int32()
	if s.err != nil {
		return false
	}
	setInt32(frame, s.at-4, LeaveEpoch)
	return true
}

// HideLeave returns the answer for a member that does not know that it has left its group: it keeps its epoch, and has no
// partitions. The result is nil if the broker has refused the leave. The client then gets that error.
func HideLeave(frame []byte, body int, version int16, member string, epoch int32) ([]byte, error) {
	a := kmsg.NewPtrShareGroupHeartbeatResponse()
	if err := readStrict(a, version, frame[body:]); err != nil {
		return nil, fmt.Errorf("read the response to a heartbeat: %w", err)
	}
	if a.ErrorCode != 0 && a.ErrorCode != kerr.UnknownMemberID.Code && a.ErrorCode != kerr.GroupIDNotFound.Code {
		return nil, nil
	}
	a.ErrorMessage = nil
	if a.ErrorCode == kerr.GroupIDNotFound.Code && epoch != LeaveEpoch {
		// The empty group was deleted. librdkafka would end at that error, now or when the heartbeats pass again. After this one,
		// the member joins, which creates the group.
		a.ErrorCode = kerr.UnknownMemberID.Code
		return withBody(frame, body, a)
	}
	a.ErrorCode = 0
	a.MemberID = &member
	a.MemberEpoch = epoch
	if epoch != LeaveEpoch {
		a.HeartbeatIntervalMillis = removedIntervalMs
		a.Assignment = new(kmsg.NewShareGroupHeartbeatResponseAssignment())
	}
	return withBody(frame, body, a)
}
