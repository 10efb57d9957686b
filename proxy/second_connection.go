package proxy

import (
	"net"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/proxy/internal/leases"
)

// Some clients fetch over one connection, and acknowledge over another. leases.Holder joins the two if both pass this
// proxy.

// hasLeasesOnOtherConn reports whether the member of a request has leases on another connection to the same broker.
func (e *exchange) hasLeasesOnOtherConn() bool {
	return e.member != nil && e.holder != leases.Holder(e.member)
}

// memberHasAckOnlyConn reports whether the member of a request has an open connection that it uses only to acknowledge.
func (e *exchange) memberHasAckOnlyConn() bool {
	if e.member == nil {
		return false
	}
	other := e.member.ServedBy()
	return other != nil && !other.HasFetched()
}

// settleLeasesWithoutResponse tells the leases that a request will get no response. They may outlive its connection,
// and their locks could not expire while they wait for it.
func (e *exchange) settleLeasesWithoutResponse() {
	if e.outcome != nil && e.member != nil {
		e.holder.Settle(e.outcome)
	}
}

// firstAcknowledgedOffset returns the first offset that a request acknowledges.
func firstAcknowledgedOffset(req *policy.Request) (partitionID policy.PartitionID, offset int64, ok bool) {
	for topic := range req.Topics.All() {
		for partition := range topic.Partitions.All() {
			for batch := range partition.Batches.All() {
				return policy.PartitionID{
					Topic: topic.TopicID,
					Index: partition.PartitionIndex,
				}, batch.FirstOffset, true
			}
		}
	}
	return partitionID, 0, false
}

// reconnectGracePeriod is how long a client that has connected again may still acknowledge what it got before. It is
// the longest lock that brokers allow by default.
const reconnectGracePeriod = time.Minute

// mayAckUnseenRecords is a cheap check before acksUnseenRecord. The usual clients fetch over the same connection and
// hold the records, so they take no further lock.
func (r *requestHandler) mayAckUnseenRecords(req *policy.Request) bool {
	return r.firstSessionAt.IsZero() ||
		(len(req.Held) == 0 && req.Received.Sub(r.firstSessionAt) > reconnectGracePeriod)
}

// acksUnseenRecord reports whether a request acknowledges a record that its member has not received through this proxy.
func acksUnseenRecord(holder leases.Holder, req *policy.Request) bool {
	partitionID, offset, ok := firstAcknowledgedOffset(req)
	return ok && req.Carrier != policy.TxnShareAcknowledge && !holder.MayHaveReceived(partitionID, offset)
}

// reportAcksOfUnseenRecords counts and logs accepted acknowledgements of records that did not come through this proxy.
// No policy can act on those records, and nothing else shows that.
func (r *responseHandler) reportAcksOfUnseenRecords(outcome *policy.Outcome) {
	s := r.conn.srv
	req := &outcome.Request
	partitionID, _, _ := firstAcknowledgedOffset(req)
	if code, answered := outcome.Reply.Code(partitionID.Topic, partitionID.Index); !answered || code != 0 {
		return
	}

	s.metrics.unseenAcks.Inc()
	// throttleRepeatedLog would allocate for each request
	if outcome.Reply.Received.Sub(r.warnedUnseenAt) < time.Minute {
		return
	}

	r.warnedUnseenAt = outcome.Reply.Received
	if s.throttleRepeatedLog(r.conn.info.Client, "unseen acknowledgements of "+truncateName(req.GroupID)) {
		return
	}

	const harm = "a client acknowledges records that it has not received through this proxy, so no rule matches them, " +
		"and dlq releases their Rejects without a dead letter. "
	remedy := "If its connections pass different replicas, give the balancer affinity that remembers a replica for each client address " +
		"(in the chart: service.sessionAffinity: ClientIP), and restart the client. A hash of the address splits a client when a replica returns. All its connections must also have the same principal. "
	if req.Principal.Name == "" && req.Principal.Source != "none" {
		remedy = "ackproxy cannot match this client's connections to each other, because its authentication mechanism hides the principal. "
	}

	const meanwhile = "With dlq, a record gets a dead letter after its last delivery attempt, even if the client accepted the record on that attempt"
	s.log.Warn().Str("client_id", truncateName(req.ClientID)).Str("client", r.conn.info.Client).
		Str("principal", req.Principal.Name).
		Str("group", truncateName(req.GroupID)).Msg(harm + remedy + meanwhile)
}

// warnIfReordered warns if an error code suggests that one request has overtaken another. A broker needs the requests
// of a session in order, and the proxy keeps their order only within a connection.
func (r *responseHandler) warnIfReordered(code int16) {
	s := r.conn.srv
	x := &r.exchange
	if (code != kerr.InvalidShareSessionEpoch.Code && code != kerr.ShareSessionNotFound.Code) ||
		!s.cfg.Policies.Asks(true) {
		return
	}
	if !x.hasLeasesOnOtherConn() && x.member.ServedBy() == nil {
		return
	}

	group := r.conn.memberKey(x.member).Group
	if s.throttleRepeatedLog(r.conn.info.Client, "overtaking in "+group) {
		return
	}

	s.log.Warn().Str("client_id", truncateName(r.conn.knownClientID())).Str("client", r.conn.info.Client).
		Str("group", group).Int16("error_code", code).
		Msg("the broker has refused a request of a session that uses several connections, so records may be redelivered. Unless a connection has broken, " +
			"the request has overtaken an acknowledgement that a policy held. The client must await the response to an acknowledgement before it uses or closes its other connection")
}

// markSiblingConns tells a drain which connections may carry the acknowledgements for the records of another. Before
// its first acknowledgement, such a connection shows only that it seems to come from the same client. That is a claim,
// but it only postpones a close.
func markSiblingConns(conns []*conn) {
	type client struct {
		principal          policy.Principal
		host, id, upstream string
	}

	clients := make([]client, len(conns))
	holding := map[client]bool{}
	holdingOver := map[*leases.Connection]bool{}
	for i, c := range conns {
		host, _, _ := net.SplitHostPort(c.info.Client)
		clients[i] = client{
			principal: *c.principal.Load(),
			host:      host,
			id:        string(c.knownClientID()),
			upstream:  c.info.Upstream,
		}
		if c.holdsRecords() {
			holding[clients[i]] = true
			holdingOver[c.leases] = true
		}
	}

	for i, c := range conns {
		c.mayAckForSibling.Store(holding[clients[i]] || c.leases.ServesOtherHolder() || c.leases.ServesAny(holdingOver))
	}
}
