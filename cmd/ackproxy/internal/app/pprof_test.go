package app

import (
	"context"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"
)

func TestPprofIsLocal(t *testing.T) {
	mux := http.NewServeMux()
	addPprofRoutes(mux)
	ctx := context.WithValue(t.Context(), http.LocalAddrContextKey, &net.TCPAddr{IP: net.IPv6loopback})
	for _, c := range []struct {
		path, from, site string
		want             int
	}{
		{"", "[::1]:1", "none", 200}, {"heap", "[::1]:1", "", 200}, {"cmdline", "[::1]:1", "", 404},
		{"heap", "192.0.2.1:1", "", 403}, {"profile", "192.0.2.1:1", "", 403}, {"trace", "[::1]:1", "cross-site", 403},
	} {
		w, r := httptest.NewRecorder(),
			httptest.NewRequestWithContext(ctx, "GET", "http://localhost/debug/pprof/"+c.path, nil)
		r.RemoteAddr = c.from
		r.Header.Set("Sec-Fetch-Site", c.site)
		if mux.ServeHTTP(w, r); w.Code != c.want {
			t.Errorf("%+v: got status %d, want %d", c, w.Code, c.want)
		}
	}
}
