package live

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"sync/atomic"
	"time"

	"github.com/ackproxy/ackproxy/policy/audit"
)

// mostFollowers limits how many clients read recent events at the same time, because each needs a buffer.
const mostFollowers = 16

// Local lets only users of this machine call next: both ends of the connection must be loopback addresses. The Host
// header must be one too, because otherwise a web site could make a browser send the request.
func Local(next http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		own, _ := r.Context().Value(http.LocalAddrContextKey).(net.Addr)
		if own == nil || !loopback(own.String()) || !loopback(r.RemoteAddr) || !loopback(r.Host) {
			http.Error(w, "only users of this machine can read this: use kubectl port-forward or ssh -L and connect to localhost, or set admin.readable_from: anywhere", http.StatusForbidden)
			return
		}
		next(w, r)
	}
}

// loopback reports whether an address, with or without a port, is a loopback address.
func loopback(address string) bool {
	host, _, err := net.SplitHostPort(address)
	if err != nil {
		host = address
	}
	ip, err := netip.ParseAddr(host)
	return host == "localhost" || err == nil && ip.Unmap().IsLoopback()
}

// witness serves what an audit log remembers: its lines, the story of a record, and the live page.
type witness struct {
	follow    func() *audit.Follower
	followers atomic.Int32
	live      *Live
}

func NewWitness(c Config) *witness { return &witness{follow: c.Follow, live: New(c)} }

// Routes registers the paths. guard limits who may read them.
func (s *witness) Routes(mux *http.ServeMux, guard func(http.HandlerFunc) http.HandlerFunc) {
	mux.HandleFunc("GET /events", guard(s.events))
	mux.HandleFunc("GET /explain", guard(s.explain))
	mux.HandleFunc("GET /live", guard(s.live.ServeHTTP))
	mux.HandleFunc("GET /", guard(Files().ServeHTTP))
}

// reads calls read with a new follower of the log, unless there are too many already.
func (s *witness) reads(w http.ResponseWriter, read func(*audit.Follower)) {
	defer s.followers.Add(-1)
	if s.followers.Add(1) > mostFollowers {
		http.Error(w, fmt.Sprintf("%d readers are connected already", mostFollowers), http.StatusServiceUnavailable)
		return
	}
	f := s.follow()
	defer f.Close()
	read(f)
}

// events sends the latest lines of the audit log. With follow=1 it continues until the reader leaves.
func (s *witness) events(w http.ResponseWriter, r *http.Request) {
	s.reads(w, func(f *audit.Follower) { follow(w, r, f) })
}

func follow(w http.ResponseWriter, r *http.Request, f *audit.Follower) {
	w.Header().Set("Content-Type", "application/x-ndjson")
	c := http.NewResponseController(w)
	_ = c.SetReadDeadline(time.Time{}) // the deadline of the server would cancel the context
	for {
		lines, missed, more := f.Next()
		_ = c.SetWriteDeadline(time.Now().Add(30 * time.Second)) // for a client that has stopped reading
		if missed > 0 {
			fmt.Fprintf(w, `{"v":1,"type":"audit.control","control":{"kind":"skipped","lines":%d}}`+"\n", missed)
		}
		if _, err := w.Write(lines); err != nil {
			return
		}
		if len(lines) > 0 {
			continue
		}
		if more == nil || r.URL.Query().Get("follow") != "1" || c.Flush() != nil || !arrives(r.Context(), more) {
			return
		}
	}
}

// arrives waits for more lines. It returns false if ctx is cancelled first.
func arrives(ctx context.Context, more <-chan struct{}) bool {
	select {
	case <-more:
		return true
	case <-ctx.Done():
		return false
	}
}
