package app

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log"
	"net"
	"net/http"
	"net/netip"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	"github.com/rs/zerolog"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/buildinfo"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/config"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/view/live"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/view/remedy"
	"github.com/ackproxy/ackproxy/internal/inspect/source"
)

// AdminServer serves the admin port: probes, metrics, profiles, recent events and the web UI. It owns its listener.
type AdminServer struct {
	listener net.Listener
	http     http.Server
}

// newAdminServer returns a server for ln. It handles no request until Serve is called.
func newAdminServer(ln net.Listener, a *App) *AdminServer {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /livez", func(w http.ResponseWriter, _ *http.Request) {
		writeProbeResponse(w, a.watchdog.Err())
	})
	mux.HandleFunc("GET /readyz", func(w http.ResponseWriter, _ *http.Request) {
		err := errors.Join(a.server.Ready(), a.pluginsReady(), a.watchdog.Err())
		if a.draining.Load() {
			err = errors.New("draining")
		}
		writeProbeResponse(w, err)
	})

	mux.Handle("GET /metrics",
		promhttp.HandlerFor(prometheus.GathererFunc(a.gatherMetrics), promhttp.HandlerOpts{MaxRequestsInFlight: 4}))
	open := func(ctx context.Context) source.Source { return source.Follow(ctx, a.localLogs[0].auditor.Follow()) }
	access := &live.Access{
		Options:       a.upstreamClientOptions,
		Groups:        a.brokerConfirmedGroups,
		OmitAddresses: !a.config.Audit.ClientAddresses,
	}

	target := remedy.Target{Program: a.options.Program, Flags: flagsToReachAdminPort(ln.Addr())}
	var upstream string
	if brokers := a.config.Upstream.Bootstrap; len(brokers) > 0 {
		upstream = string(brokers[0])
	}

	page := live.New(live.Config{
		Upstream:  upstream,
		Open:      open,
		OpenOlder: a.openEndOfAuditFile,
		About:     a.describeForWebUI,
		Notes:     a.webUINotes,
		Roster:    a.localRoster,
		Access:    access,
		Target:    target,
	})

	page.Routes(mux, a.config.Admin.ReadableFrom == config.Anywhere)
	mux.HandleFunc("GET /sinks", requireLocalClient(a.serveAuditSinkLocations))
	mux.HandleFunc("GET /dlq-clusters", requireLocalClient(a.serveDLQClusters))
	mux.HandleFunc("GET /rule-files", requireLocalClient(a.serveRuleFilePaths))
	a.serveChaos(mux)
	addPprofRoutes(mux)
	server := NewHTTPServer(AcceptProxyHeaders(ln, a.config.Listen.ProxyProtocol.Prefixes()), mux)

	// the default waits for standard error
	server.http.ErrorLog = log.New(a.log.With().Str(zerolog.LevelFieldName, "warn").Logger(), "", 0)
	return server
}

// flagsToReachAdminPort returns what a command on this machine needs to find an admin port.
func flagsToReachAdminPort(address net.Addr) []string {
	at, err := netip.ParseAddrPort(address.String())
	if err == nil && at.Addr().IsUnspecified() {
		address = net.TCPAddrFromAddrPort(netip.AddrPortFrom(netip.AddrFrom4([4]byte{127, 0, 0, 1}), at.Port()))
	}
	if address.String() == string(config.Defaults().Admin.Listen) {
		return nil
	}
	return []string{"--admin", address.String()}
}

// requireLocalClient lets only users of this machine call next, whatever admin.readable_from says.
func requireLocalClient(next http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if !live.IsLocal(r) {
			http.Error(w, "only users of the proxy's machine can use this, and no setting changes that: "+
				"use kubectl exec, kubectl port-forward or ssh, and connect to localhost", http.StatusForbidden)
			return
		}
		next(w, r)
	}
}

func writeProbeResponse(w http.ResponseWriter, err error) {
	if err != nil {
		http.Error(w, err.Error(), http.StatusServiceUnavailable)
		return
	}
	fmt.Fprintln(w, "ok")
}

// NewHTTPServer returns an HTTP server with limits for time and headers, so that slow clients cost little.
func NewHTTPServer(ln net.Listener, h http.Handler) *AdminServer {
	return &AdminServer{listener: ln, http: http.Server{
		Handler:           h,
		ReadHeaderTimeout: 5 * time.Second,
		ReadTimeout:       10 * time.Second,
		WriteTimeout:      30 * time.Second,
		IdleTimeout:       time.Minute,
		MaxHeaderBytes:    1 << 16,
	}}
}

// webUINotes returns problems that no event of the audit log shows: a proxy that is not ready, dead letters that wait
// in a spool, and faults that were armed before the oldest remembered event.
func (a *App) webUINotes() []live.Note {
	all := a.chaosNotes()
	if err := errors.Join(a.server.Ready(), a.pluginsReady()); err != nil && !a.draining.Load() {
		all = append(all, live.Note{Kind: "not_ready", Text: "This proxy is not ready: " + err.Error()})
	}

	for _, p := range a.dlqPolicies {
		bytes, age, refused := p.Waiting()
		if refused > 0 {
			all = append(all, live.Note{Kind: "dead_letters_refused", Policy: p.Name(), Records: int64(refused)})
		}

		if age > 0 {
			all = append(all, live.Note{
				Kind:   "dead_letters_waiting",
				Policy: p.Name(),
				Bytes:  bytes,
				Time:   time.Now().Add(-age).UnixMilli(),
			})
		}
	}

	return all
}

// describeForWebUI describes this proxy for the web UI.
func (a *App) describeForWebUI() live.About {
	var upstream []string
	for _, u := range a.config.Upstream.Bootstrap {
		upstream = append(upstream, string(u))
	}
	return live.About{
		Cluster:   cmp.Or(a.options.Cluster, strings.Join(upstream, ", ")),
		Brokers:   len(a.server.Listeners()) - 1,
		Version:   buildinfo.ReadVersion().Version,
		Bootstrap: a.server.Addr(),
	}
}

// Serve serves until Close is called, and then returns nil.
func (s *AdminServer) Serve() error {
	if err := s.http.Serve(s.listener); !errors.Is(err, http.ErrServerClosed) {
		return fmt.Errorf("the admin server: %w", err)
	}
	return nil
}

// Close gives readers of events half a second to get the last ones, and then closes all connections. A probe that hangs
// must not delay the shutdown.
func (s *AdminServer) Close() {
	ctx, cancel := context.WithTimeout(context.Background(), 500*time.Millisecond)
	defer cancel()
	_ = s.http.Shutdown(ctx)
	s.http.Close()
}
