package frames

import (
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/policy"
)

func TestHeartbeatWithALongMessage(t *testing.T) {
	const body = 9
	answer := &kmsg.ShareGroupHeartbeatResponse{Version: 1}
	m := Merge{topLevelError: &policy.ReplyEdit{ErrorCode: 25, Message: strings.Repeat("x", 40_000)}}
	frame, err := m.injectHeartbeatError(answer.AppendTo(make([]byte, body)), body, 1)
	if err != nil || answer.ReadFrom(frame[body:]) != nil || answer.ErrorCode != 25 {
		t.Errorf("got code %d and error %v, want a valid response with code 25", answer.ErrorCode, err)
	}
}
