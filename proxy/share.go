package proxy

import (
	"time"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/proxy/internal/frames"
)

// concernsAcknowledgements reports whether a request carries acknowledgements. A ShareFetch also lists partitions that
// it only fetches from, so it counts only if it names offsets.
func concernsAcknowledgements(req *policy.Request) bool {
	if req.Carrier != policy.ShareFetch {
		return req.Topics.Len() > 0
	}
	for topic := range req.Topics.All() {
		for partition := range topic.Partitions.All() {
			if partition.Batches.Len() > 0 {
				return true
			}
		}
	}
	return false
}

// carrier returns which message that carries acknowledgements a key stands for.
func (s *Server) carrier(key int16) policy.Carrier {
	switch key {
	case codec.KeyShareFetch:
		return policy.ShareFetch
	case codec.KeyShareAcknowledge:
		return policy.ShareAcknowledge
	}
	return policy.TxnShareAcknowledge
}

// apiName returns the name of a key that the proxy reads. Only TxnShareAcknowledge may use a key without a name in
// Kafka.
func apiName(key int16) string {
	if name := codec.Name(key); name != "" {
		return name
	}
	return "TxnShareAcknowledge"
}

// mayBeTxn reports whether a key may be TxnShareAcknowledge: the configured key, or the key of the latest draft. The
// message carries acknowledgements, so the proxy looks at it even if it cannot decode it.
func (s *Server) mayBeTxn(key int16) bool { return key == s.cfg.TxnKey || key == keyDraftTxn }

// isShare reports whether a key is that of ShareFetch or ShareAcknowledge.
func isShare(key int16) bool { return key == codec.KeyShareFetch || key == codec.KeyShareAcknowledge }

// reads reports whether requests with this key are decoded.
func (s *Server) reads(key int16) bool {
	return key == codec.KeyShareFetch || key == codec.KeyShareAcknowledge || key == codec.KeyAddRaftVoter || s.mayBeTxn(key)
}

// maxEarlyCopy is the largest frame that is copied before it is decoded, in bytes.
const maxEarlyCopy = 4 << 10

// share decodes a request that may carry acknowledgements. If it does, the policies decide about it, and a copy is kept
// for the observers.
func (r *requests) share(x *exchange, frame []byte, body int, outcome codec.Outcome, problem *codec.Problem) ([]byte, error) {
	x.need = needEndpoints
	// Most requests are kept, so the copy is decoded. A large frame is copied only once that is certain. During a
	// drain, leave edits the frame first.
	draining := r.c.srv.stage.Load() != inService
	early := !draining && len(frame) <= maxEarlyCopy
	o := policy.NewOutcome(policy.Acknowledgement, nil)
	defer o.Release()
	req, read := &o.Request, frame
	if early {
		req.Frame = append(req.Frame, frame...)
		read = req.Frame
	}
	frames.ReadRequest(req, r.c.srv.carrier(x.key), read, body, x.version)
	if req.Decode == codec.Exact && outcome == codec.Tolerated { // the header was tolerated, so the whole request is
		req.Decode, req.Problem = outcome, problem
	}
	if req.Decode == codec.Opaque { // key 80 in a version of AddRaftVoter that KIP-1289 does not use
		req.Problem = &codec.Problem{Reason: "a version of TxnShareAcknowledge that is not known", At: 6}
	}
	if req.Decode == codec.Anomalous || req.Decode == codec.Opaque {
		r.undecodable(x, frame, req.Problem)
		return nil, nil
	}
	if req.Decode == codec.Tolerated {
		r.c.srv.metrics.decode.WithLabelValues(apiName(x.key), "tolerated").Inc()
	}
	x.member = r.member(req.GroupID, req.MemberID)
	if draining {
		if instead := r.leave(x, req, frame, body); instead != nil {
			return instead, nil
		}
	}
	cfg, acknowledges := &r.c.srv.cfg, concernsAcknowledgements(req)
	decides := cfg.Policies.Asks(acknowledges)
	if !decides && !req.ClosesSession() && !acknowledges {
		return nil, nil
	}
	if !decides && len(cfg.Observers) == 0 {
		if x.member != nil {
			req.Received = time.Now()
			x.member.Presume(req)
		}
		return nil, nil
	}
	x.need |= needObserve
	if !early {
		outcome, problem, req.Frame = req.Decode, req.Problem, append(req.Frame, frame...)
		frames.ReadRequest(req, req.Carrier, req.Frame, body, x.version)
		req.Decode, req.Problem = outcome, problem
	}
	o.Retain()
	x.outcome = r.describe(o)
	if x.member != nil && acknowledges {
		x.outcome.Request.Held = x.member.Held(x.outcome.Request.Held, x.outcome.Request.Topics)
	}
	if !decides {
		if acknowledges {
			r.intend(x.outcome)
		}
		if x.outcome.Decision == nil {
			return nil, nil
		}
		return r.apply(x, body)
	}
	return r.settle(x, frame, body)
}
