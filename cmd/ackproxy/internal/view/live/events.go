package live

import (
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"time"

	"github.com/ackproxy/ackproxy/internal/inspect/source"
)

// maxFollowers limits how many clients read recent events at the same time, because each needs a buffer.
const maxFollowers = 16

// LocalOnly lets only users of this machine call next: both ends of the connection must be loopback addresses. The Host
// header must be one too, because otherwise a web site could make a browser send the request.
func LocalOnly(next http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if !IsLocal(r) {
			http.Error(w,
				"only users of this machine can read this: use kubectl port-forward or ssh -L and connect to localhost, or set admin.readable_from: anywhere",
				http.StatusForbidden)
			return
		}
		next(w, r)
	}
}

// IsLocal reports whether LocalOnly would serve a request.
func IsLocal(r *http.Request) bool {
	own, _ := r.Context().Value(http.LocalAddrContextKey).(net.Addr)
	return own != nil && isLoopback(own.String()) && isLoopback(r.RemoteAddr) && isLoopback(r.Host)
}

// isLoopback reports whether an address, with or without a port, is a loopback address.
func isLoopback(address string) bool {
	host, _, err := net.SplitHostPort(address)
	if err != nil {
		host = address
	}
	ip, err := netip.ParseAddr(host)
	return host == "localhost" || (err == nil && ip.Unmap().IsLoopback())
}

// Routes registers the page and its paths. Unless anywhere is set, only users of this machine may read them.
func (l *Live) Routes(mux *http.ServeMux, anywhere bool) {
	for path, handler := range map[string]http.HandlerFunc{
		"GET /events":  l.limitConcurrentReaders(l.serveEvents),
		"GET /explain": l.limitConcurrentReaders(l.serveExplain),
		"GET /search":  l.limitConcurrentReaders(l.serveSearch),
		"GET /live":    l.ServeHTTP,
		"GET /":        Files().ServeHTTP,
		"GET /status":  l.serveStatus,
	} {
		if !anywhere {
			handler = LocalOnly(handler)
		}
		mux.HandleFunc(path, handler)
	}
}

// limitConcurrentReaders refuses a request if too many others are reading the log.
func (l *Live) limitConcurrentReaders(next http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		defer l.followers.Add(-1)
		if l.followers.Add(1) > maxFollowers {
			http.Error(w, fmt.Sprintf("%d readers are connected already", maxFollowers), http.StatusServiceUnavailable)
			return
		}
		next(w, r)
	}
}

// serveEvents sends the latest lines of the audit log. With follow=1 it continues until the reader leaves.
func (l *Live) serveEvents(w http.ResponseWriter, r *http.Request) {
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
	disableProxyBuffering(w)
	c := http.NewResponseController(w)
	_ = c.SetReadDeadline(time.Time{}) // the deadline of the server would cancel the context
	_ = c.Flush()                      // readers take late headers for a frozen process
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
