package incidents

import (
	"context"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/e2e/attack"
	"github.com/ackproxy/ackproxy/e2e/kafka"
)

// listedMemberID is the member that the broker lists in each group. The scenarios' members only fetch and acknowledge.
const listedMemberID = "AAAAAAAAAAAAAAAAAAAAAQ"

const heartbeatInterval = 5 * time.Second

// sendHeartbeats keeps the listed member in each group until ctx ends. Otherwise the groups of a slow run would be
// empty after the session timeout, and report would rightly say that they have no members.
func (r *run) sendHeartbeats(ctx context.Context) error {
	conn, err := attack.Dial(r.bootstrap, "")
	if err != nil {
		return err
	}
	defer conn.Close()

	epochs := map[string]int32{} // by group
	for {
		for _, s := range r.stages {
			if epochs[s.name], err = sendHeartbeat(conn, s.name, epochs[s.name]); err != nil {
				return fmt.Errorf("heartbeat in %s: %w", s.name, err)
			}
		}
		if kafka.Sleep(ctx, heartbeatInterval) != nil {
			return nil
		}
	}
}

// sendHeartbeat returns the member's next epoch.
func sendHeartbeat(conn *attack.Conn, group string, epoch int32) (int32, error) {
	request := kmsg.NewPtrShareGroupHeartbeatRequest()
	request.Version = 1
	request.GroupID = group
	request.MemberID = listedMemberID
	request.MemberEpoch = epoch
	request.SubscribedTopicNames = []string{group}

	if err := conn.SetDeadline(time.Now().Add(time.Minute)); err != nil {
		return 0, err
	}
	response, err := conn.Ask(request)
	if err != nil {
		return 0, err
	}

	heartbeat := response.(*kmsg.ShareGroupHeartbeatResponse)
	return heartbeat.MemberEpoch, kerr.ErrorForCode(heartbeat.ErrorCode)
}
