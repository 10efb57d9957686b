package live

import (
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"time"

	"github.com/ackproxy/ackproxy/internal/inspect/source"
)

// mostFollowers limits how many clients read recent events at the same time, because each needs a buffer.
const mostFollowers = 16

// Local lets only users of this machine call next: both ends of the connection must be loopback addresses. The Host
// header must be one too, because otherwise a web site could make a browser send the request.
func Local(next http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if !IsLocal(r) {
			http.Error(w, "only users of this machine can read this: use kubectl port-forward or ssh -L and connect to localhost, or set admin.readable_from: anywhere", http.StatusForbidden)
			return
		}
		next(w, r)
	}
}

// IsLocal reports whether LocalOnly would serve a request.
func IsLocal(r *http.Request) bool {
	own, _ := r.Context().Value(http.LocalAddrContextKey).(net.Addr)
	return own != nil && loopback(own.String()) && loopback(r.RemoteAddr) && loopback(r.Host)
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

// Routes registers the page and its paths. Unless anywhere is set, only users of this machine may read them.
func (l *Live) Routes(mux *http.ServeMux, anywhere bool) {
	for path, handler := range map[string]http.HandlerFunc{
		"GET /events": l.limited(l.events), "GET /explain": l.limited(l.explain), "GET /live": l.ServeHTTP, "GET /": Files().ServeHTTP,
		"GET /status": l.status,
	} {
		if !anywhere {
			handler = Local(handler)
		}
		mux.HandleFunc(path, handler)
	}
}

// limited refuses a request if too many others are reading the log.
func (l *Live) limited(next http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		defer l.followers.Add(-1)
		if l.followers.Add(1) > mostFollowers {
			http.Error(w, fmt.Sprintf("%d readers are connected already", mostFollowers), http.StatusServiceUnavailable)
			return
		}
		next(w, r)
	}
}

// events sends the latest lines of the audit log. With follow=1 it continues until the reader leaves.
func (l *Live) events(w http.ResponseWriter, r *http.Request) {
	open := l.cfg.Events
	if open == nil {
		open = l.cfg.Open
	}
	log := open(r.Context())
	defer log.Close()
	if r.URL.Query().Get("follow") != "1" {
		log = source.Backlog(log)
	}
	w.Header().Set("Content-Type", "application/x-ndjson")
	c := http.NewResponseController(w)
	_ = c.SetReadDeadline(time.Time{}) // the deadline of the server would cancel the context
	_ = source.Each(log, func(b source.Batch) error {
		_ = c.SetWriteDeadline(time.Now().Add(30 * time.Second)) // for a client that has stopped reading
		if b.Missed > 0 {
			w.Write(source.SkippedLine(b.Missed))
		}
		if _, err := w.Write(b.Lines); err != nil || !b.CaughtUp {
			return err
		}
		return c.Flush()
	})
}
