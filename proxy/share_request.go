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
func (r *requests) decodeShareRequest(x *exchange, req *policy.Request, frame []byte, header decodedHeader) (forgotten codec.Array[codec.ForgottenTopic], ok bool) {
	s := r.c.srv
	x.txn = r.key == codec.KeyAddRaftVoter
	x.need = needEndpoints

	// Observers need a copy of most requests, so the copy is decoded. consultIfWanted copies a large frame, once that is certain.
	source := frame
	if len(frame) <= maxEarlyCopy {
		req.Frame = append(req.Frame, frame...)
		source = req.Frame
	}
	forgotten = frames.ReadRequest(req, s.carrier(x.key), source, header.body, x.version)
	if req.Decode == codec.Exact && header.form == codec.Tolerated {
		req.Decode = header.form
		req.Problem = header.problem
	}
	switch req.Decode {
	case codec.Tolerated:
		s.metrics.decode.WithLabelValues(apiName(x.key), "tolerated").Inc()
	case codec.Anomalous:
		r.undecodable(x, frame, req.Problem)
		return forgotten, false
	case codec.Opaque: // key 80 in a version of AddRaftVoter that KIP-1289 does not use
		r.undecodable(x, frame, &codec.Problem{Reason: "a version of TxnShareAcknowledge that is not known", At: 6})
		return forgotten, false
	}
	return forgotten, true
}

// trackSession finds the member of a share request, and records what the request does to its share session.
func (r *requests) trackSession(x *exchange, req *policy.Request, frame []byte, body int, forgotten codec.Array[codec.ForgottenTopic]) {
	x.member = r.member(req)
	if x.member != nil {
		x.holder = x.member.Holder(r.c.client.Load())
		if forgotten.Len() > 0 {
			x.holder.NoteLeftSession(forgotten)
		}
	}
	if x.key == codec.KeyShareFetch {
		x.maxWaitMs = frames.MaxWaitMs(frame, body)
		x.opensSession = req.SessionEpoch == 0
		r.c.leases.NoteFetch()
		if r.c.srv.cfg.Policies != nil {
			r.session.update(x.member, req, forgotten)
		}
	}
	x.closesSession = req.ClosesSession()
	if x.opensSession {
		if r.firstSession.IsZero() {
			r.firstSession = time.Now()
		}
		r.c.sessionShared.Store(false)
	}
}

// consultIfWanted calls runPolicies, unless nobody wants to know of the request. The leases then assume that the broker agrees. The leases of another connection wait for the response, or a drain could end the session there before this request has arrived.
func (r *requests) consultIfWanted(x *exchange, o *policy.Outcome, frame []byte, body int, acknowledges bool) ([]byte, error) {
	s := r.c.srv
	req := &o.Request
	decides := s.cfg.Policies.Asks(acknowledges)
	settles := acknowledges || req.ClosesSession()
	needsResult := settles && (len(s.cfg.Observers) > 0 || x.isSpread())
	wanted := decides || needsResult
	if !wanted {
		if settles && x.member != nil {
			req.Received = time.Now()
			x.member.Presume(req)
		}
		return nil, nil
	}
	if len(frame) > maxEarlyCopy {
		form := req.Decode
		problem := req.Problem
		req.Frame = append(req.Frame, frame...)
		frames.ReadRequest(req, req.Carrier, req.Frame, body, x.version)
		req.Decode = form
		req.Problem = problem
	}
	return r.consult(x, o, body, acknowledges, decides)
}

// consult passes a share request to the policies and the audit. It returns the frame to forward instead, or nil.
func (r *requests) consult(x *exchange, o *policy.Outcome, body int, acknowledges, decides bool) ([]byte, error) {
	s := r.c.srv
	req := &o.Request

	// The outcome stays with the exchange until the answer has come. It says which of the offsets this member was delivered.
	o.Retain()
	x.outcome = r.describe(o)
	x.need |= needObserve
	if acknowledges && x.member != nil {
		req.Held = x.holder.Held(req.Held, req.Topics)
		x.unseen = r.mayBeUnseen(req) && isUnseen(x.holder, req)
	}

	// The policies decide. This is where dlq stores the dead letter of a Reject, before the Reject goes on.
	var fetchErrors []frames.FetchError
	if decides && !s.cfg.Policies.Ignores(req, s.topicName) {
		if err := r.decide(x); err != nil {
			return nil, err
		}
		fetchErrors = r.interceptFetch(x, body)
	}

	// The audit writes what is about to be forwarded to its journal. If that is required and fails, all is withheld.
	if acknowledges && (o.Decision == nil || o.Decision.Close != policy.CloseBefore) {
		r.intend(o)
	}
	if o.Decision == nil {
		return nil, nil
	}

	// Carry out the decision: close, delay, rewrite the acknowledgements, and note what the answer will need.
	instead, err := r.apply(x, body)
	x.failFetch(fetchErrors)
	return instead, err
}

// enqueueShareRequest is enqueueDecoded for a share request, which may open a share session.
func (r *requests) enqueueShareRequest(x *exchange) error {
	if x.opensSession && x.member != nil {
		x.opening = r.c.srv.openings.begin(r.c, r.c.memberKey(x.member))
	}
	err := r.enqueue(*x)
	if err != nil {
		x.abandon()
	}
	return err
}
