package frames

import (
	"bytes"
	"fmt"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// injectHeartbeatError puts the error of m into the response to a ShareGroupHeartbeat. It returns nil to send the
// original, for example if the broker has already responded with an error. It also removes the assignment, because a
// broker never sends one with an error.
func (m *Merge) injectHeartbeatError(frame []byte, bodyOffset int, version int16) ([]byte, error) {
	resp := kmsg.NewPtrShareGroupHeartbeatResponse()
	resp.SetVersion(version)
	if err := resp.ReadFrom(frame[bodyOffset:]); err != nil || !bytes.Equal(resp.AppendTo(nil), frame[bodyOffset:]) {
		return nil, fmt.Errorf("merge a heartbeat response: it cannot be decoded: %w", err)
	}
	if resp.ErrorCode != 0 || m.topLevelError == nil {
		return nil, nil
	}

	resp.ErrorCode = m.topLevelError.ErrorCode
	resp.MemberEpoch = 0
	resp.Assignment = nil

	if m.topLevelError.Message != "" {
		resp.ErrorMessage = new(truncateToKafkaString(m.topLevelError.Message))
	}
	return replaceBody(frame, bodyOffset, resp)
}
