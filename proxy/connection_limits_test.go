package proxy

import (
	"fmt"
	"testing"

	"github.com/ackproxy/ackproxy/internal/certs"
	"github.com/ackproxy/ackproxy/internal/testkit"
)

func TestConnectionLimitsByAddress(t *testing.T) {
	t.Parallel()
	s, log := probed(t, Config{
		ProxyProtocolFrom: localBalancer,
		ConnectionLimits:  ConnectionLimits{Total: 3, PerAddress: 2},
	}, script(t, answering(echo)))

	first := dial(t, s)
	got := fmt.Sprint(servedAfter(first, headerV1), servedAfter(dial(t, s), headerV1),
		servedAfter(dial(t, s), headerV1), servedAfter(dial(t, s), headerV2), servedAfter(dial(t, s), headerV2))
	if got != "true true false true false" {
		t.Errorf("served connections: got %s, want true true false true false", got)
	}

	wantRefused(t, s, "address_limit", 1)
	wantRefused(t, s, "total_limit", 1)
	wantLogged(t, log, "max_connections_per_address")
	first.Close()
	testkit.Eventually(t, "a free place", func() bool { return servedAfter(dial(t, s), headerV1) })
	wantNoPermits(t, s)
}

func wantNoPermits(t *testing.T, s *Server) {
	t.Helper()
	s.Shutdown(t.Context())
	if n := s.admission.TrackedEntries(); n != 0 {
		t.Errorf("%d connections, addresses and names are still counted", n)
	}
}

func TestConnectionLimitsRate(t *testing.T) {
	t.Parallel()
	s, _ := probed(t, Config{
		ProxyProtocolFrom: localBalancer,
		ConnectionLimits:  ConnectionLimits{PerSecond: 2},
	}, script(t, answering(echo)))

	connects := func() bool { return servedAfter(dial(t, s), headerV1) }
	if first, second := connects(), connects(); !first || !second {
		t.Error("the burst is refused")
	}

	// These clients do not wait for each other's answers. On a busy machine, that would keep them below the rate.
	var crowd []peer
	for range 200 {
		c := dial(t, s)
		c.Write(append([]byte(headerV1), opaque(1, 0)...))
		crowd = append(crowd, c)
	}

	refused := 0
	for _, c := range crowd {
		if _, err := readFrame(c); err != nil {
			refused++
		}
	}

	if refused == 0 {
		t.Errorf("all %d clients are served, want refusals", len(crowd))
	}

	wantRefused(t, s, "rate_limit", refused)
	testkit.Eventually(t, "a new connection", connects)
}

func TestConnectionLimitsByLogin(t *testing.T) {
	t.Parallel()
	onBoth(t, func(t *testing.T, src source) {
		s := start(t, Config{
			Upstream:         []string{script(t, saslBroker)},
			ConnectionLimits: ConnectionLimits{PerPrincipal: 1},
			DrainTimeout:     1,
		}, src)

		login := func(c peer, user, password string) bool {
			return told(c, handshake("PLAIN", 1), token(2, "\x00"+user+"\x00"+password)) == 2
		}
		login(dial(t, s), "alice", "wrong") // a claim takes nothing from alice
		alice := dial(t, s)

		got := fmt.Sprint(login(alice, "alice", secret), login(alice, "alice", secret),
			login(dial(t, s), "alice", secret), login(dial(t, s), "bob", secret))
		if got != "true true false true" {
			t.Errorf("served authentications: got %s, want true true false true", got)
		}
		if told(dial(t, s), handshake("PLAIN", 0), frameOf([]byte("\x00alice\x00"+secret))) != 1 {
			t.Error("SaslHandshake v0 has no limit")
		}

		wantRefused(t, s, "principal_limit", 2)
		wantNoPermits(t, s)
	})
}

func TestConnectionLimitsByCertificate(t *testing.T) {
	t.Parallel()
	i := newIdentities(t)
	s, _ := probed(t, Config{ConnectionLimits: ConnectionLimits{PerPrincipal: 1},
		ClientTLS: i.clients(certs.ServerOptions{ClientAuth: certs.Require, ClientCA: i.path("ca.crt")})},
		script(t, answering(echo)))

	for n, user := range []string{"alice", "alice", "bob"} {
		if _, err := reach(t, s, i.as(i.ca.Client(user)), opaque(1, 0)); (err != nil) != (n == 1) {
			t.Errorf("connection %d: got error %v, want only connection 1 refused", n, err)
		}
	}

	wantRefused(t, s, "principal_limit", 1)
	wantNoPermits(t, s)
}
