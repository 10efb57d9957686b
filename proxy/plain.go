package proxy

import (
	"bytes"
	"time"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/internal/plain"
	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/proxy/internal/leases"
)

// plainObserver returns the observer that can take plain requests, or nil. Any further observer would need outcomes.
func plainObserver(all []policy.Observer) plain.Observer {
	if len(all) != 1 {
		return nil
	}
	return plain.ObserverOf(all[0])
}

// senderEvery is the shortest time between two senders of a connection. A sender takes memory that no limit counts, and
// pays off only over many requests. So a client that keeps changing its names takes the general way.
const senderEvery = time.Second

// sender is the member whose plain requests a connection expects.
type sender struct {
	sources  clientSources
	client   *policy.Client
	member   *leases.Member
	recorder plain.Recorder // nil: its requests take the general way
	names    []byte         // as in plain.Request
	memory   [80]byte       // of usual names
	created  time.Time
}

// plain handles a plain share request that no policy decides about. If handled is false, the request must take the
// general way.
func (r *requests) plain(frame []byte) (handled bool, err error) {
	s := r.c.srv
	if s.plain == nil || s.cfg.Policies.Asks(true) || s.stage.Load() != inService || r.c.lookup.Load() != nil {
		return false, nil
	}
	p := r.c.spare.Get()
	if !p.Read(frame) || !r.intendPlain(p) {
		r.c.spare.Put(p)
		return false, nil
	}
	p.Names = nil // it would keep the buffer
	x := exchange{correlationID: p.CorrelationID, key: p.Key, version: p.Version, need: needEndpoints, member: r.sender.member, plain: p}
	err = r.register(x)
	if err != nil && len(p.Partitions) > 0 {
		p.Lose()
		p.Recorder.Observe(p, &policy.Decision{Gone: true, Close: policy.CloseBefore})
	}
	return true, err
}

// intendPlain gives a request its recorder, and tells that about the acknowledgements. It reports whether that worked.
func (r *requests) intendPlain(p *plain.Exchange) bool {
	from := r.senderOf(&p.Request)
	if from == nil || from.recorder == nil {
		return false
	}
	p.Recorder = from.recorder
	p.Client = from.client
	if len(p.Partitions) == 0 {
		return true
	}
	p.Received = time.Now()
	from.member.HeldPlain(p)
	if !p.Recorder.Intend(p) {
		p.Lose()
		from.member.SettlePlain(p)
		return false
	}
	return true
}

// senderOf returns the sender of a request, or nil if it is too early for a new one.
func (r *requests) senderOf(req *plain.Request) *sender {
	from := r.sender
	switch {
	case from == nil:
	case from.sources == r.sources() && from.client == r.c.client.Load() && bytes.Equal(from.names, req.Names):
		return from
	case time.Since(from.created) < senderEvery:
		return nil
	}
	clientID, group, member := req.SplitNames()
	r.c.noteClientID(clientID)
	from = &sender{member: r.member(group, member), created: time.Now()}
	from.sources = r.described
	from.client = r.c.client.Load()
	from.names = append(from.memory[:0], req.Names...)
	if from.member != nil {
		from.recorder = r.c.srv.plain.Recorder(from.client, string(group), string(member))
	}
	r.sender = from
	return from
}

// isShare reports whether a key is that of ShareFetch or ShareAcknowledge.
func isShare(key int16) bool { return key == codec.KeyShareFetch || key == codec.KeyShareAcknowledge }

// awaitsVerdict reports whether x is a plain request with acknowledgements whose recorder has no answer yet.
func (x *exchange) awaitsVerdict() bool { return x.plain != nil && x.plain.Intent != nil }

// observePlain is observe for an exchange that awaits its verdict.
func (s *Server) observePlain(p *plain.Exchange) {
	if p.Reply.State == policy.Answered {
		s.metrics.took[p.Carrier].Observe(p.Reply.Received.Sub(p.Received).Seconds())
	}
	p.Recorder.Observe(p, nil)
	p.Intent = nil
}
