package plugins

import (
	"time"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/policy"
	frames "github.com/ackproxy/ackproxy/policy/golden"
)

// samples describes the sample requests. An empty group or client id leaves the value of the sample.
type samples struct {
	topic, group, clientID, principal string
	deliveries                        int16 // delivery count of each record; 0 means that no delivery was seen
	rounds                            int   // how often each request is sent
}

func (s *samples) topicName(codec.UUID) (string, bool) { return s.topic, true }

func (s *samples) requests() []frames.Request {
	all := frames.RequestsOf(s.clientID, s.group)
	for _, g := range all {
		r := g.Request
		if r.Principal.Name = s.principal; s.principal == "" {
			r.Principal = policy.Principal{Source: "none", VerifiedBy: "nobody"} // as for a client without a login
		}
		if s.deliveries > 0 {
			r.Held = held(r, s.deliveries)
		}
	}
	return all
}

// held pretends that all records of the request were just delivered.
func held(r *policy.Request, count int16) (all []policy.Held) {
	asked, _ := policy.Asked(r) // a malformed request acknowledges nothing
	for _, p := range asked {
		if n := len(p.Pieces); n > 0 {
			all = append(all, policy.Held{TopicID: p.TopicID, Partition: p.Index, Acquired: []policy.Acquisition{{
				First: p.Pieces[0].First, Last: p.Pieces[n-1].Last, DeliveryCount: count, Acquired: r.Received, LockUntil: r.Received.Add(30 * time.Second),
			}}})
		}
	}
	return all
}
