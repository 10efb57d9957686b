package app

import (
	"net/http"
	"net/http/pprof"
	"time"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/view/live"
)

// addPprofRoutes registers Go's profiles for users of this machine. It leaves out cmdline, because other containers of
// a pod share the loopback address but cannot see our arguments.
func addPprofRoutes(mux *http.ServeMux) {
	for path, handler := range map[string]http.HandlerFunc{
		"":        pprof.Index,
		"profile": pprof.Profile,
		"trace":   pprof.Trace,
	} {
		mux.HandleFunc("GET /debug/pprof/"+path, func(w http.ResponseWriter, r *http.Request) {
			// A web page could not read a profile, but could slow the proxy down by starting one.
			if site := r.Header.Get("Sec-Fetch-Site"); !live.IsLocal(r) || site == "cross-site" || site == "same-site" {
				http.Error(w,
					"only users of this machine can read profiles: use kubectl port-forward or ssh -L and connect to localhost",
					http.StatusForbidden)
				return
			}
			// a profile may take longer than the server's timeout
			_ = http.NewResponseController(w).SetReadDeadline(time.Time{})
			handler(w, r)
		})
	}
}
