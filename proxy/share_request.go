package proxy

import (
	"time"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/proxy/internal/frames"
)

// This file has the steps of requestHandler.HandleFrame that only share requests take.

// decodeShareRequest decodes the body into req, and returns the topics that it removes from its share session. If the
// body cannot be decoded, it records that in x, and ok is false.
func (r *requestHandler) decodeShareRequest(
	x *exchange,
	req *policy.Request,
	frame []byte,
	header decodedHeader,
) (forgotten codec.Array[codec.ForgottenTopic], ok bool) {
	s := r.conn.srv
	carrier := s.carrierForKey(x.key)
	x.isTxnAck = carrier == policy.TxnShareAcknowledge
	x.flags = flagRewriteAddresses

	// Observers need a copy of most requests, so the copy is decoded. runPoliciesIfNeeded copies a large frame, once
	// that is certain.
	source := frame
	if len(frame) <= maxEagerCopyBytes {
		req.Frame = append(req.Frame, frame...)
		source = req.Frame
	}

	forgotten = frames.ReadRequest(req, carrier, source, header.bodyOffset, x.version)
	if req.Decode == codec.Exact && header.result == codec.Tolerated {
		req.Decode = header.result
		req.Problem = header.problem
	}

	switch req.Decode {
	case codec.Tolerated:
		s.metrics.decodeErrors.WithLabelValues(apiName(x.key), "tolerated").Inc()
	case codec.Anomalous:
		r.recordUndecodable(x, frame, req.Problem)
		return forgotten, false
	case codec.Opaque: // key 80 in a version of AddRaftVoter that KIP-1289 does not use
		r.recordUndecodable(x, frame, &codec.Problem{
			Reason: "a version of TxnShareAcknowledge that is not known",
			At:     6,
		})
		return forgotten, false
	}

	return forgotten, true
}

// trackSession finds the member of a share request, and records what the request does to its share session.
func (r *requestHandler) trackSession(
	x *exchange,
	req *policy.Request,
	frame []byte,
	bodyOffset int,
	forgotten codec.Array[codec.ForgottenTopic],
) {
	x.member = r.resolveMember(req)
	if x.member != nil {
		x.holder = x.member.Holder(r.conn.client.Load())
		if forgotten.Len() > 0 {
			x.holder.RecordLeftSession(forgotten)
		}
	}

	if x.key == codec.KeyShareFetch {
		x.maxWaitMs = frames.MaxWaitMs(frame, bodyOffset)
		x.opensSession = req.SessionEpoch == 0
		r.conn.leases.RecordFetch()
		if r.conn.srv.cfg.Policies != nil {
			r.session.applyFetch(x.member, req, forgotten)
		}
	}

	x.closesSession = req.ClosesSession()
	if x.opensSession {
		if r.firstSessionAt.IsZero() {
			r.firstSessionAt = time.Now()
		}
		r.conn.sessionShared.Store(false)
	}
}

// runPoliciesIfNeeded calls runPolicies, unless nobody wants to know of the request. The leases then assume that the
// broker agrees. The leases of another connection wait for the response, or a drain could end the session there before
// this request has arrived.
func (r *requestHandler) runPoliciesIfNeeded(
	x *exchange,
	outcome *policy.Outcome,
	frame []byte,
	bodyOffset int,
	hasAcks bool,
) ([]byte, error) {
	s := r.conn.srv
	req := &outcome.Request
	needsDecision := s.cfg.Policies.Asks(hasAcks)
	settles := hasAcks || req.ClosesSession()
	needsResult := settles && (len(s.cfg.Observers) > 0 || x.hasLeasesOnOtherConn())

	wanted := needsDecision || needsResult
	if !wanted {
		if settles && x.member != nil {
			req.Received = time.Now()
			x.member.AssumeAccepted(req)
		}
		return nil, nil
	}

	if len(frame) > maxEagerCopyBytes {
		form := req.Decode
		problem := req.Problem
		req.Frame = append(req.Frame, frame...)
		frames.ReadRequest(req, req.Carrier, req.Frame, bodyOffset, x.version)
		req.Decode = form
		req.Problem = problem
	}
	return r.runPolicies(x, outcome, bodyOffset, hasAcks, needsDecision)
}

// runPolicies passes a share request to the policies and the audit. It returns the frame to forward instead, or nil.
func (r *requestHandler) runPolicies(
	x *exchange,
	outcome *policy.Outcome,
	bodyOffset int,
	hasAcks, needsDecision bool,
) ([]byte, error) {
	s := r.conn.srv
	req := &outcome.Request

	// The outcome stays with the exchange until the response has come. It says which of the offsets this member was
	// delivered.
	outcome.Retain()
	x.outcome = r.fillRequestMetadata(outcome)
	x.flags |= flagNotifyObservers
	if hasAcks && x.member != nil {
		req.Held = x.holder.Held(req.Held, req.Topics)
		x.acksUnseenRecords = r.mayAckUnseenRecords(req) && acksUnseenRecord(x.holder, req)
	}

	// The policies decide. This is where dlq stores the dead letter of a Reject, before the Reject goes on.
	var fetchErrors []frames.FetchError
	if needsDecision && !s.cfg.Policies.Ignores(req, s.topicName) {
		if err := r.computeDecision(x); err != nil {
			return nil, err
		}
		fetchErrors = r.injectFetchErrors(x, bodyOffset)
	}

	// The audit writes what is about to be forwarded to its journal. If that is required and fails, all is withheld.
	if hasAcks && (outcome.Decision == nil || outcome.Decision.Close != policy.CloseBefore) {
		r.journalIntentOrWithhold(outcome)
	}
	if outcome.Decision == nil {
		return nil, nil
	}

	// Carry out the decision: close, delay, rewrite the acknowledgements, and note what the response will need.
	rewritten, err := r.applyDecision(x, bodyOffset)
	x.addFetchErrors(fetchErrors)
	return rewritten, err
}

// enqueueShareRequest is enqueueDecodedRequest for a share request, which may open a share session.
func (r *requestHandler) enqueueShareRequest(x *exchange) error {
	if x.opensSession && x.member != nil {
		x.opening = r.conn.srv.openings.beginOpening(r.conn, r.conn.memberKey(x.member))
	}
	err := r.enqueueDecodedRequest(*x)
	if err != nil {
		x.settleLeasesWithoutResponse()
	}
	return err
}
