package tryout

import (
	"context"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

const leaveEpoch = -1

// leaves has the members that are leaving the group.
type leaves struct {
	mu       sync.Mutex
	deferred map[string]*time.Timer
	now      sync.Map // the members that the test itself removes
}

// deferLeave repairs a difference of the embedded broker: it ends the share session of a member that leaves the group,
// which real brokers do not. librdkafka leaves and sends its last acknowledgements at the same time, and those would be
// refused. So the member gets its answer at once, and is removed later.
func (s *stage) deferLeave(r kmsg.Request) (kmsg.Response, error, bool) {
	const delay = 5 * time.Second
	s.cluster.KeepControl()
	beat, l := r.(*kmsg.ShareGroupHeartbeatRequest), &s.leaves
	if beat.GroupID != s.Group {
		return nil, nil, false
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if timer := l.deferred[beat.MemberID]; timer != nil && beat.MemberEpoch <= 0 { // it joins again, or is removed
		timer.Stop()
	}
	if _, removed := l.now.Load(beat.MemberID); removed || beat.MemberEpoch != leaveEpoch {
		return nil, nil, false
	}
	if l.deferred == nil {
		l.deferred = map[string]*time.Timer{}
	}
	l.deferred[beat.MemberID] = time.AfterFunc(delay, func() { s.removeMembers(map[string]bool{beat.MemberID: true}) })
	answer := beat.ResponseKind().(*kmsg.ShareGroupHeartbeatResponse)
	answer.MemberID = &beat.MemberID
	answer.MemberEpoch = leaveEpoch
	return answer, nil, true
}

// removeMembers takes the members of a dead process out of the group. Otherwise they would keep their partitions until
// the session timeout of 45 s.
func (s *stage) removeMembers(ids map[string]bool) {
	ctx, cancel := context.WithTimeout(context.Background(), stopTimeout)
	defer cancel()
	for id := range ids {
		leave := kmsg.NewPtrShareGroupHeartbeatRequest()
		leave.GroupID, leave.MemberID, leave.MemberEpoch = s.Group, id, leaveEpoch
		s.leaves.now.Store(id, true)
		_, _ = leave.RequestWith(ctx, s.client) // some have left by themselves
		s.leaves.now.Delete(id)
	}
}
