package proxy

import (
	"errors"
	"fmt"
	"time"

	"github.com/ackproxy/ackproxy/internal/liveness"
	"github.com/ackproxy/ackproxy/proxy/internal/frames"
)

func init() {
	liveness.LoopProbe = func(server any) func() { return server.(*Server).loops.AwaitProgress }
}

// fresh is how recently a broker must have answered for the proxy to be ready.
const fresh = 30 * time.Second

// Ready returns nil if a client can work: a broker has answered within the last 30 seconds, and the proxy can serve at
// least one of the brokers that the cluster has named. Otherwise it returns the cause.
func (s *Server) Ready() error {
	var err error
	switch at := s.reached.Load(); {
	case at == nil:
		err = errors.New("no upstream reached yet")
	case time.Since(*at) > fresh:
		err = fmt.Errorf("no upstream reached for %v", time.Since(*at).Round(time.Second))
	default:
		return s.servesBrokers()
	}
	if cause := s.unreached.Load(); cause != nil && *cause != nil {
		err = fmt.Errorf("%w: %w", err, *cause)
	}
	return err
}

// listing describes the brokers of the latest Metadata answer.
type listing struct {
	brokers int
	removed []int32
}

func (s *Server) noteListed(a *frames.Answer) {
	if a.Listed > 0 {
		s.listed.Store(&listing{a.Listed, a.Removed})
	}
}

// unserved returns the brokers of the latest Metadata answer that still have no port, and whether these are all.
func (s *Server) unserved() (ids []int32, all bool) {
	l := s.listed.Load()
	if l == nil {
		return nil, false
	}
	for _, id := range l.removed {
		if _, known := s.nodes.addr(id); !known || s.node(id) == nil {
			ids = append(ids, id)
		}
	}
	return ids, len(ids) == l.brokers
}

func (s *Server) servesBrokers() error {
	ids, all := s.unserved()
	if !all {
		return nil
	}
	e, err := s.mode.endpoint(ids[0])
	if _, known := s.nodes.addr(ids[0]); !known {
		err = fmt.Errorf("node %d advertises an address of the proxy (set upstream.nodes)", ids[0])
	} else if err == nil {
		err = fmt.Errorf("node %d: port %d cannot be opened (%s)", ids[0], e.Port, portHint)
	}
	return fmt.Errorf("no broker can be served: %w", err)
}
