package proxy

import (
	"time"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/internal/wiring/requestcount"
	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/proxy/internal/frames"
)

const (
	// maxCountedNames limits a group id and a member id together, as the leases do. Longer ones are counted without names.
	maxCountedNames = 1 << 10
	// maxCountedBytes is how much of a request, or of the answer to a heartbeat, is held back in order to count it.
	maxCountedBytes = 4 << 10
	// longestWait limits a client's claim of how long its fetch waits. Clients give up a request after this time by default.
	longestWait = 30 * time.Second
)

// parseRequestSource sets x.source for a heartbeat, or for a FindCoordinator for groups. prefix is the part of the frame that has arrived. It returns false if it needs more bytes.
func (r *requests) noteSource(x *exchange, p []byte, frame int) bool {
	if x.key != codec.KeyShareGroupHeartbeat && x.key != codec.KeyFindCoordinator || r.c.srv.requestCounts == nil {
		return true
	}
	group, member, ok, more := frames.GroupNames(p[:min(len(p), frame)], x.key, x.version, frame)
	if !ok {
		return !more || len(p) >= maxCountedBytes
	}
	id := r.c.knownClientID()
	id = id[:min(len(id), requestcount.MaxText)]
	x.source = &requestcount.Source{Client: policy.Client{Conn: r.c.info, Principal: *r.c.principal.Load(), Software: r.software, ClientID: string(id)}}
	if len(group)+len(member) <= maxCountedNames {
		x.source.Group = string(group)
		x.source.Member = string(member)
	}
	return true
}

func (r *responses) sent() time.Time { return r.c.info.Opened.Add(r.x.sent) }

// countHeartbeat counts the answer to a heartbeat, once.
func (r *responses) countHeartbeat(frame []byte) {
	if code, message, ok := frames.HeartbeatError(frame); ok {
		r.counts.Answered(r.x.source, requestcount.Result{API: r.x.key, Code: code}, message, r.sent(), r.came)
	}
	r.x.source = nil
}

// countCoordinators counts the errors in the answer to a FindCoordinator.
func (r *responses) countCoordinators(a *frames.Answer) {
	for _, e := range a.Errors {
		source := *r.x.source
		if e.Key != "" && len(e.Key) <= maxCountedNames {
			source.Group = e.Key
		}
		r.counts.Answered(&source, requestcount.Result{API: a.Key, Code: e.Code}, e.Message, r.sent(), r.came)
	}
}

// countUnanswered counts a request that will get no answer, if it is a fetch that can take records.
func (r *responses) countUnanswered(x *exchange) {
	if r.c.srv.requestCounts == nil || !x.delivers() || x.empty {
		return
	}
	source := requestcount.Source{Client: *r.c.client.Load()}
	source.Group, source.Member = x.member.Names()
	// A broker goes on waiting for records after the connection has ended.
	wait := min(time.Duration(max(x.maxWaitMs, 0))*time.Millisecond, longestWait)
	r.counts.Unanswered(&source, r.c.info.Opened.Add(x.sent), time.Now().Add(wait))
}

// countFetch counts the answer to a ShareFetch of a tracked member.
func (r *responses) countFetch(a *frames.Answer) {
	source := requestcount.Source{Client: *a.Delivers.Client}
	source.Group, source.Member = r.x.member.Names()
	failed := a.Reply.ErrorCode != 0 || len(a.Errors) > 0
	if failed { // a request without a top-level error confirms the group for the errors of its partitions
		r.counts.Answered(&source, requestcount.Result{API: a.Key, Code: a.Reply.ErrorCode}, a.Reply.ErrorMessage, r.sent(), r.came)
	}
	if a.Reply.ErrorCode != 0 {
		return
	}
	for _, e := range a.Errors {
		result := requestcount.Result{API: a.Key, Code: e.Code}
		if _, known := r.c.srv.TopicName(e.Partition.Topic); known { // other ids may be invented
			result.Partition = e.Partition
		}
		r.counts.Answered(&source, result, e.Message, r.sent(), r.came)
	}
	records := len(a.Delivers.Partitions) > 0
	if records || !failed {
		r.counts.Fetched(&source, records, r.sent(), r.came)
	}
}
