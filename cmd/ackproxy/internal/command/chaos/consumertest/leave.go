package consumertest

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"
)

const leaveEpoch = -1

// removeMembers removes the members of a dead process from the group. Otherwise they would keep their partitions until
// the session timeout of 45 s.
func (t *testCluster) removeMembers(ids map[string]bool) {
	ctx, cancel := context.WithTimeout(context.Background(), stopTimeout)
	defer cancel()
	for id := range ids {
		leave := kmsg.NewPtrShareGroupHeartbeatRequest()
		leave.GroupID = t.Group
		leave.MemberID = id
		leave.MemberEpoch = leaveEpoch
		_, _ = leave.RequestWith(ctx, t.client) // some have left by themselves
	}
}
