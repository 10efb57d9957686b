package frames

import (
	"bytes"
	"fmt"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// failHeartbeat puts the error of m into the answer to a ShareGroupHeartbeat. It returns nil to send the original, for
// example if the broker has already answered with an error. It also removes the assignment, because a broker never
// sends one with an error.
func (m *Merge) failHeartbeat(frame []byte, body int, version int16) ([]byte, error) {
	a := kmsg.NewPtrShareGroupHeartbeatResponse()
	a.SetVersion(version)
	if err := a.ReadFrom(frame[body:]); err != nil || !bytes.Equal(a.AppendTo(nil), frame[body:]) {
		return nil, fmt.Errorf("merge a heartbeat response: it cannot be decoded: %w", err)
	}
	if a.ErrorCode != 0 || m.top == nil {
		return nil, nil
	}
	a.ErrorCode = m.top.ErrorCode
	a.MemberEpoch = 0
	a.Assignment = nil
	if m.top.Message != "" {
		a.ErrorMessage = new(fitString(m.top.Message))
	}
	return withBody(frame, body, a)
}
