package proxy

import (
	"time"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/internal/wiring/requestcount"
	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/proxy/internal/frames"
)

const (
	// maxCountedNameBytes limits a group id and a member id together, as the leases do. Longer ones are counted without
	// names.
	maxCountedNameBytes = 1 << 10
	// maxCountedBytes is how much of a request, or of the response to a heartbeat, is held back in order to count it.
	maxCountedBytes = 4 << 10
	// maxCountedFetchWait limits a client's claim of how long its fetch waits. Clients give up a request after this
	// time by default.
	maxCountedFetchWait = 30 * time.Second
)

// parseRequestSource sets x.source for a heartbeat, or for a FindCoordinator for groups. prefix is the part of the
// frame that has arrived. It returns false if it needs more bytes.
func (r *requestHandler) parseRequestSource(x *exchange, prefix []byte, frameSize int) (hadEnoughBytes bool) {
	if (x.key != codec.KeyShareGroupHeartbeat && x.key != codec.KeyFindCoordinator) || r.conn.srv.requestCounts == nil {
		return true
	}

	group, member, ok, needsMore := frames.GroupNames(prefix[:min(len(prefix), frameSize)], x.key, x.version, frameSize)
	if !ok {
		return !needsMore || len(prefix) >= maxCountedBytes
	}

	id := r.conn.knownClientID()
	id = id[:min(len(id), requestcount.MaxText)]
	x.source = &requestcount.Source{Client: policy.Client{
		Conn:      r.conn.info,
		Principal: *r.conn.principal.Load(),
		Software:  r.software,
		ClientID:  string(id),
	}}

	if len(group)+len(member) <= maxCountedNameBytes {
		x.source.Group = string(group)
		x.source.Member = string(member)
	}
	return true
}

func (r *responseHandler) requestSentAt() time.Time {
	return r.conn.info.Opened.Add(r.exchange.sentAfterOpen)
}

// countHeartbeatResponse counts the response to a heartbeat, once.
func (r *responseHandler) countHeartbeatResponse(frame []byte) {
	if code, message, ok := frames.HeartbeatError(frame); ok {
		r.counts.RecordResult(r.exchange.source, requestcount.Result{API: r.exchange.key, Code: code}, message,
			r.requestSentAt(), r.receivedAt)
	}
	r.exchange.source = nil
}

// countFindCoordinatorErrors counts the errors in the response to a FindCoordinator.
func (r *responseHandler) countFindCoordinatorErrors(resp *frames.Response) {
	for _, e := range resp.Errors {
		source := *r.exchange.source
		if e.Key != "" && len(e.Key) <= maxCountedNameBytes {
			source.Group = e.Key
		}
		r.counts.RecordResult(&source, requestcount.Result{API: resp.Key, Code: e.Code}, e.Message,
			r.requestSentAt(), r.receivedAt)
	}
}

// countUnansweredFetch counts a request that will get no response, if it is a fetch that can take records.
func (r *responseHandler) countUnansweredFetch(x *exchange) {
	if r.conn.srv.requestCounts == nil || !x.isTrackedFetch() || x.takesNoRecords {
		return
	}
	source := requestcount.Source{Client: *r.conn.client.Load()}
	source.Group, source.Member = x.member.Names()
	// A broker goes on waiting for records after the connection has ended.
	wait := min(time.Duration(max(x.maxWaitMs, 0))*time.Millisecond, maxCountedFetchWait)
	r.counts.RecordUnansweredFetch(&source, r.conn.info.Opened.Add(x.sentAfterOpen), time.Now().Add(wait))
}

// countFetchResponse counts the response to a ShareFetch of a tracked member.
func (r *responseHandler) countFetchResponse(resp *frames.Response) {
	source := requestcount.Source{Client: *resp.Delivered.Client}
	source.Group, source.Member = r.exchange.member.Names()
	failed := resp.Reply.ErrorCode != 0 || len(resp.Errors) > 0
	if failed { // a request without a top-level error confirms the group for the errors of its partitions
		r.counts.RecordResult(&source, requestcount.Result{API: resp.Key, Code: resp.Reply.ErrorCode},
			resp.Reply.ErrorMessage, r.requestSentAt(), r.receivedAt)
	}
	if resp.Reply.ErrorCode != 0 {
		return
	}

	for _, e := range resp.Errors {
		result := requestcount.Result{API: resp.Key, Code: e.Code}
		if _, known := r.conn.srv.TopicName(e.Partition.Topic); known { // other ids may be invented
			result.Partition = e.Partition
		}
		r.counts.RecordResult(&source, result, e.Message, r.requestSentAt(), r.receivedAt)
	}

	records := len(resp.Delivered.Partitions) > 0
	if records || !failed {
		r.counts.RecordFetch(&source, records, r.requestSentAt(), r.receivedAt)
	}
}
