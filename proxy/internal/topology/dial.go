package topology

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/internal/certs"
	"github.com/ackproxy/ackproxy/internal/kafka/failover"
	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/proxy/internal/frames"
	"github.com/ackproxy/ackproxy/proxy/internal/relay"
)

// keepAlive finds peers that vanished without closing. The proxy has no other limit on idle connections: brokers close
// them.
var keepAlive = net.KeepAliveConfig{Enable: true, Idle: 30 * time.Second, Interval: 10 * time.Second, Count: 6}

// probeResultTTL is for how long the response to one probe holds for further bootstrap clients.
const probeResultTTL = time.Second

// BrokerConn is a connection to a broker, with the address that was dialled.
type BrokerConn struct {
	net.Conn
	Addr string
	DNS  *DNSCheck
}

// DNSCheck connects a connection to a previous IP address with the lookup that will confirm that address.
type DNSCheck struct {
	// HasMoved is set, before Config.OnReroute is called, if DNS no longer has the IP address.
	HasMoved atomic.Bool
	// IsUnconfirmed says that the connection was made to a previous address after its lookup had failed.
	IsUnconfirmed atomic.Bool
	// IsRelayed is set by the caller of Dial while it uses the connection. An event loop closes the net.Conn at once.
	IsRelayed atomic.Bool
}

// Dial connects to the broker that r leads to, on behalf of a client's principal.
func (t *Topology) Dial(r *Route, principal *policy.Principal) (BrokerConn, error) {
	startedAt := time.Now()
	discard := func(late BrokerConn) { late.Close() }
	choices := t.dialCandidates(r)
	probe := len(slices.Concat(choices...)) > 1
	probing, endProbing := context.WithCancel(t.ctx)
	defer endProbing()

	hungUp := make(chan string, len(slices.Concat(choices...)))
	dialAny := func(ctx context.Context, addrs []string) (BrokerConn, error) {
		return failover.First(ctx, t.Monitor.OrderByHealth(addrs), failover.HedgeDelay,
			func(ctx context.Context, addr string) (BrokerConn, error) {
				l, err := t.dialBroker(ctx, addr, principal, probe)
				if errors.Is(err, errHangsUp) && slices.Contains(choices[0], addr) {
					hungUp <- addr
					time.AfterFunc(t.cfg.DialTimeout, endProbing) // the other brokers may be frozen
				}
				return l, err
			}, discard)
	}

	l, err := failover.First(probing, choices, t.bootstrapHeadStart(), dialAny, discard)
	if err != nil && len(hungUp) > 0 {
		// Such a broker may only mind the probe, which has no client's certificate. The client's next attempt may get
		// another.
		for range rand.IntN(len(hungUp)) {
			<-hungUp
		}
		l, err = t.dialBroker(t.ctx, <-hungUp, principal, false)
	}

	r.dials.recordDial(startedAt, err)
	if err != nil && t.discovery != nil && r.Node != BootstrapNode {
		t.discovery.startRefresh() // the broker may have moved, and the clients' Metadata may all pass other replicas
	}
	return l, err
}

// dialCandidates returns the Targets of a route, and for the bootstrap route the other known brokers as the second
// choice. A direct client goes on with those, but a restart of the proxy closes all its connections and so sends it
// back to the bootstrap.
func (t *Topology) dialCandidates(r *Route) [][]string {
	all := [][]string{t.Targets(r)}
	if r.Node != BootstrapNode {
		return all
	}
	if others := t.nodes.bootstrapFallbacks(); len(others) > 0 {
		all = append(all, others)
	}
	return all
}

// bootstrapHeadStart is the head start of the bootstrap brokers. Only they can tell that the cluster is another one
// now.
func (t *Topology) bootstrapHeadStart() time.Duration { return t.cfg.DialTimeout / 5 }

// RouteLeadsTo reports whether a connection of a route may stay at an address.
func (t *Topology) RouteLeadsTo(r *Route, addr string) bool {
	standsIn := r.Node == BootstrapNode && slices.Contains(t.nodes.dialAddrs(), addr)
	return !t.nodes.isOfOtherCluster(addr) && (standsIn || slices.Contains(t.Targets(r), addr))
}

// dialBroker connects on behalf of a client. With probe, the broker must first respond to a probe, because it may be
// frozen, dead behind a balancer, or another cluster's, and the client cannot be moved later.
func (t *Topology) dialBroker(
	ctx context.Context,
	addr string,
	principal *policy.Principal,
	probeFirst bool,
) (l BrokerConn, err error) {
	l = BrokerConn{Addr: addr, DNS: &DNSCheck{}}
	health := t.Monitor.Health(addr)
	err = health.Try(ctx, func() error {
		// The Monitor is probing a slow broker already, and the client's own timeout is running.
		if probeFirst && !health.RespondsLate() {
			if err := t.probeUnlessRecent(ctx, addr); err != nil {
				return err
			}
		}
		l.Conn, err = t.connectAsPrincipal(ctx, addr, principal, l.DNS)
		return err
	})
	if err != nil {
		t.InvalidateAddress(addr)
	}

	return l, err
}

// probeUnlessRecent probes an address, unless it has just responded. Clients that come at the same time wait for the
// probe of the first.
func (t *Topology) probeUnlessRecent(ctx context.Context, addr string) error {
	ended := make(chan struct{})
	if other, running := t.runningProbes.LoadOrStore(addr, ended); running {
		select {
		case <-other.(chan struct{}):
		case <-ctx.Done():
			return ctx.Err()
		}
	} else {
		defer close(ended)
		defer t.runningProbes.Delete(addr)
	}

	if at, ok := t.probedAt.Load(addr); ok && time.Since(at.(time.Time)) < probeResultTTL {
		return nil
	}

	err := t.probeNow(ctx, addr)
	if err == nil {
		t.probedAt.Store(addr, time.Now())
	}
	return err
}

// canProbeVerifyCluster reports whether a probe can tell if a broker may stand in for the bootstrap brokers.
func (t *Topology) canProbeVerifyCluster(addr string) bool {
	return t.servesMetadata.Load() && !t.nodes.isBootstrap(addr)
}

func (t *Topology) probeNow(ctx context.Context, addr string) error {
	if t.canProbeVerifyCluster(addr) {
		return t.probeBroker(ctx, addr, true)
	}

	c, err := t.dialProbe(ctx, addr)
	if err != nil {
		return err
	}
	defer c.Close()

	ctx, cancel := context.WithTimeout(ctx, failover.SlowResponseTimeout)
	defer cancel()
	defer context.AfterFunc(ctx, func() { c.Close() })()

	_, err = roundTrip(c, newAPIVersionsProbe())
	if err == nil && t.servesMetadata.Load() { // a mesh may respond to ApiVersions itself
		_, err = roundTrip(c, &kmsg.MetadataRequest{Version: 4, Topics: []kmsg.MetadataRequestTopic{}})
	}

	switch {
	case err != nil && ctx.Err() != nil:
		return fmt.Errorf("%s does not respond to a probe: %w", addr, ctx.Err())
	case failover.IsHangUp(err):
		return fmt.Errorf("%s %w: %w", addr, errHangsUp, err)
	}

	// whoever refuses a certificate or speaks another protocol is there, and the client's connection names the fault
	return nil
}

// errHangsUp is how a dead broker looks behind a mesh or a TCP balancer.
var errHangsUp = errors.New("accepts connections, but hangs up")

// dialTCP takes a check for a client's connection, and nil for the proxy's own.
func (t *Topology) dialTCP(ctx context.Context, addr string, check *DNSCheck) (net.Conn, error) {
	defer t.warnOfDNSProblem(addr)
	dialer := failover.Dialer{
		TCP: &net.Dialer{
			Timeout:         t.cfg.DialTimeout,
			KeepAliveConfig: keepAlive,
			Control:         t.refuseSelfDial,
			Resolver:        t.Resolver,
		},
		VerifiesTLS: t.cfg.BrokerTLS != nil,
	}
	if check != nil {
		dialer.OnMoved = func() { t.closeMovedConn(addr, check) }
		dialer.OnUnconfirmed = func() { check.IsUnconfirmed.Store(true) }
		dialer.IsDuplicated = check.IsRelayed.Load
	}
	return dialer.Dial(ctx, addr)
}

func (t *Topology) warnOfDNSProblem(addr string) {
	problem := failover.DNSProblem(addr)
	if problem != nil && !t.cfg.SuppressLog("dns", "slow") {
		t.cfg.Log.Warn().Err(problem).Str("upstream", addr).
			Msg("DNS is slow or fails: new connections use the previous addresses, or wait for the lookup")
	}
}

func (t *Topology) closeMovedConn(addr string, check *DNSCheck) {
	if t.ctx.Err() != nil {
		return
	}
	if !t.cfg.SuppressLog(addr, "moved") {
		t.cfg.Log.Warn().Str("upstream", addr).
			Msg("DNS no longer has the broker's previous address: ackproxy closes the connections that it has made there meanwhile")
	}
	check.HasMoved.Store(true)
	t.cfg.OnReroute()
}

// dialProbe opens a connection of the proxy's own. With TLS, the handshake is still to come.
func (t *Topology) dialProbe(ctx context.Context, addr string) (net.Conn, error) {
	socket, err := t.dialTCP(ctx, addr, nil)
	if err != nil || t.cfg.BrokerTLS == nil {
		return socket, err
	}
	host, _, _ := net.SplitHostPort(addr)
	return tls.Client(socket, t.cfg.BrokerTLS.Config(host)), nil
}

// connectAsPrincipal connects to a broker, and does the TLS handshake on behalf of a client.
// A client without a certificate of its own gets an error. It never gets another client's certificate.
func (t *Topology) connectAsPrincipal(
	ctx context.Context,
	addr string,
	principal *policy.Principal,
	check *DNSCheck,
) (net.Conn, error) {
	connector := failover.Connector{Dial: func(ctx context.Context, addr string) (net.Conn, error) {
		return t.dialTCP(ctx, addr, check)
	}}
	if t.cfg.BrokerTLS == nil {
		return t.Monitor.Health(addr).Connect(ctx, connector)
	}

	host, _, _ := net.SplitHostPort(addr)
	config, err := t.cfg.BrokerTLS.ConfigFor(principal.Name, host)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", certs.ErrIdentity, err)
	}
	connector.Identity = principal.Name
	connector.Handshake = func(ctx context.Context, socket net.Conn) (net.Conn, error) {
		conn, err := relay.ConnectTLS(ctx, socket, config)
		if err != nil {
			return nil, t.handshakeError(addr, frames.SniffHandshake(err, relay.Broker))
		}
		return conn, nil
	}

	conn, err := t.Monitor.Health(addr).Connect(ctx, connector)
	if err == context.DeadlineExceeded { // a TCP dial wraps its timeout
		return nil, t.handshakeError(addr, err)
	}
	return conn, err
}

func (t *Topology) handshakeError(addr string, err error) error {
	if failover.IsNoResponse(err) {
		return fmt.Errorf("TLS handshake failed with %s: it %w", addr, failover.ErrUnreachable)
	}
	return fmt.Errorf("TLS handshake failed with %s: %s", addr, certs.ExplainUpstream(t.cfg.BrokerTLS, err))
}

func (t *Topology) logHealthChange(addr string, unreachable bool) {
	if unreachable {
		t.cfg.Log.Warn().Str("upstream", addr).AnErr("dns", failover.DNSProblem(addr)).
			Msg("a broker is silent: new connections to it are refused at once, until it responds to a probe")
	} else {
		t.cfg.Log.Info().Str("upstream", addr).Msg("the broker is no longer silent")
	}
}
