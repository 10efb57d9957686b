package paired

import (
	"crypto/tls"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/bench/internal/peer"
	"github.com/ackproxy/ackproxy/e2e/gateway"
	"github.com/ackproxy/ackproxy/e2e/kafka"
	"github.com/ackproxy/ackproxy/internal/testkit/slowrelay"
)

// route is one way to the broker, with a member in a group of its own.
type route struct {
	name    string
	address string
	pid     int              // of the proxy; 0 if there is none
	admin   string           // of ackproxy
	relay   *slowrelay.Relay // may be nil
	ownDLQ  *kgo.Client      // set for an application that produces its own dead letters

	member
	samples map[string][]float64
}

func (rt *route) addSample(name string, value float64) {
	rt.samples[name] = append(rt.samples[name], value)
}

// proxySetup configures ackproxy, which always has an audit file and the policy dlq.
type proxySetup struct {
	relay  *slowrelay.Relay // may be nil
	caFile string           // for TLS to the relay
	dlq    string           // the policy's keys, in YAML's flow style
	plugin string           // another policy, in the same style
	env    []string
}

// startProxies starts ackproxy, and then the old binary if there is one.
func (r *rig) startProxies(setup proxySetup) ([]*route, error) {
	current, err := r.startProxy("ackproxy", r.Program, setup)
	if err != nil || r.Old == "" {
		return []*route{current}, err
	}
	old, err := r.startProxy("old", r.Old, setup)
	return []*route{current, old}, err
}

func (r *rig) startProxy(name, program string, setup proxySetup) (*route, error) {
	dir, err := os.MkdirTemp(r.Dir, "")
	if err != nil {
		return nil, err
	}
	configFile := filepath.Join(dir, "ackproxy.yaml")
	passwordFile := filepath.Join(dir, "password")
	config := fmt.Sprintf("kafka_client: {sasl: {mechanism: SCRAM-SHA-256, username: %s, password_file: %s}}\n", user, passwordFile)
	config += fmt.Sprintf("policies: [%s {name: dlq, builtin: dlq, config: {%s}}]\n", setup.plugin, setup.dlq)
	if setup.caFile != "" {
		config += fmt.Sprintf("upstream: {tls: {enabled: true, ca: %s}}\n", setup.caFile)
	}
	err = errors.Join(
		os.WriteFile(configFile, []byte(config), 0o600),
		os.WriteFile(passwordFile, []byte(kafka.Password(user)), 0o600))
	if err != nil {
		return nil, err
	}

	upstream := r.cluster.Bootstrap()
	if setup.relay != nil {
		upstream = setup.relay.Addr()
	}
	proxy, err := gateway.Start(r.ctx, gateway.Options{
		Upstream: upstream, Brokers: 1, Dir: dir, Program: program, Env: setup.env,
		Args: []string{"-c", configFile},
	})
	if err != nil {
		return nil, err
	}
	r.addCleanup(func() { proxy.Kill() })
	return &route{
		name: name, address: proxy.Bootstrap(), pid: proxy.PID(), admin: proxy.Admin, relay: setup.relay,
	}, nil
}

func (r *rig) startHAProxy(upstream string) (*route, error) {
	haproxy, err := peer.HAProxy()
	if err != nil {
		return nil, err
	}
	running, err := haproxy.Start(r.ctx, r.Dir, int(netip.MustParseAddrPort(upstream).Port()))
	if err != nil {
		return nil, err
	}
	r.addCleanup(func() { running.Stop() })
	return &route{name: "haproxy", address: running.Addr, pid: running.PID}, nil
}

// startRelay puts the broker at a distance. A new connection takes one round trip for TCP, and one more for TLS.
func (r *rig) startRelay(address string, roundTrip time.Duration, config *tls.Config) (*slowrelay.Relay, error) {
	relay, err := slowrelay.Listen(address, r.cluster.Nodes[0].RelayTarget(), config)
	if err != nil {
		return nil, err
	}
	r.addCleanup(relay.Close)

	delays := slowrelay.Delays{Handshake: roundTrip, Response: roundTrip}
	if config != nil {
		delays.Handshake += roundTrip
	}
	relay.SetDelays(delays)
	return relay, nil
}

// checkDeadLetters fails unless each ackproxy has stored a complete dead letter for each Reject.
func (r *rig) checkDeadLetters(routes []*route) error {
	for _, rt := range routes {
		if rt.admin == "" {
			continue
		}
		sums, err := gateway.Sums(r.ctx, rt.admin)
		if err != nil {
			return err
		}
		stored := sums[`ackproxy_dlq_letters_total{payload="full"}`] + sums[`ackproxy_dlq_letters_total{payload="refetched"}`]
		if int(stored) < rt.rejects {
			return fmt.Errorf("%s has stored %v complete dead letters for %d Rejects", rt.name, stored, rt.rejects)
		}
	}
	return nil
}
