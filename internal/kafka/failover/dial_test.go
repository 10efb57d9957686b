package failover

import (
	"context"
	"fmt"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

const (
	oldIP, newIP = "192.0.2.1", "192.0.2.2"
	lateLookup   = 6 * time.Second
)

var (
	errNoSuchName = &net.DNSError{Err: "no such host", IsNotFound: true}
	errDNSTimeout = &net.DNSError{Err: "i/o timeout", IsTimeout: true}
)

// fakeNetwork is a name server and its hosts on the fake clock. It opens no socket.
type fakeNetwork struct {
	names          *nameCache
	state          atomic.Pointer[networkState]
	verifiesTLS    bool
	lookups, moves atomic.Int32
	areConnsClosed atomic.Bool
}

type networkState struct {
	ip               string
	delay            time.Duration
	err              error
	refusing, silent string // IP addresses
}

type connTo struct {
	net.Conn
	ip net.IP
}

func (c connTo) RemoteAddr() net.Addr { return &net.TCPAddr{IP: c.ip} }

func onNetwork(t *testing.T, test func(*testing.T, *fakeNetwork)) {
	synctest.Test(t, func(t *testing.T) {
		n := &fakeNetwork{names: newNameCache()}
		n.state.Store(&networkState{ip: oldIP})
		defer time.Sleep(lookupTimeout) // lookups outlive their dials
		defer n.areConnsClosed.Store(true)
		test(t, n)
	})
}

func (n *fakeNetwork) connect(ctx context.Context, host string) (net.Conn, error) {
	state := n.state.Load()
	query := func(context.Context, string) ([]net.IPAddr, error) {
		n.lookups.Add(1)
		state := n.state.Load()
		time.Sleep(state.delay)
		if state.err != nil {
			return nil, state.err
		}
		return []net.IPAddr{{IP: net.ParseIP(state.ip)}}, nil
	}
	dialIP := func(ctx context.Context, ip net.IPAddr) (net.Conn, error) {
		switch ip.String() {
		case state.refusing:
			return nil, syscall.ECONNREFUSED
		case state.silent:
			return nil, sleep(ctx, time.Hour)
		}
		near, far := net.Pipe()
		far.Close()
		return connTo{Conn: near, ip: ip.IP}, ctx.Err()
	}

	dialer := Dialer{
		TCP:          &net.Dialer{Timeout: timeout},
		VerifiesTLS:  n.verifiesTLS,
		OnMoved:      func() { n.moves.Add(1) },
		IsDuplicated: func() bool { return !n.areConnsClosed.Load() },
	}
	lookup := n.names.joinLookup(host, query)
	return hostDial{Dialer: dialer, names: n.names, host: host, query: query, lookup: lookup, dialIP: dialIP}.connect(ctx)
}

// wantDial takes the IP address, or a part of the error.
func (n *fakeNetwork) wantDial(t *testing.T, want string, wantDuration time.Duration) {
	t.Helper()
	startedAt := time.Now()
	conn, err := n.connect(t.Context(), "kafka")
	got := fmt.Sprint(err)
	if err == nil {
		got = conn.RemoteAddr().String()
	}
	if took := time.Since(startedAt); !strings.Contains(got, want) || took != wantDuration {
		t.Errorf("dial: got %q after %v, want %q after %v", got, took, want, wantDuration)
	}
}

func TestPreviousAddresses(t *testing.T) {
	const expired = maxAddressAge + time.Second
	for name, c := range map[string]struct {
		then        networkState
		age         time.Duration
		verifiesTLS bool
		want        string
		took        time.Duration
		moves       int32
	}{
		"prompt DNS wins":         {then: networkState{ip: newIP}, want: newIP},
		"late DNS":                {then: networkState{ip: oldIP, delay: lateLookup}, want: oldIP, took: HedgeDelay},
		"failing DNS":             {then: networkState{err: errDNSTimeout}, want: oldIP},
		"no such name":            {then: networkState{err: errNoSuchName}, want: "no such host"},
		"old address refuses":     {then: networkState{ip: newIP, delay: lateLookup, refusing: oldIP}, want: newIP, took: lateLookup},
		"old address is silent":   {then: networkState{ip: newIP, delay: time.Second, silent: oldIP}, want: newIP, took: time.Second},
		"old address is taken":    {then: networkState{ip: newIP, delay: lateLookup}, want: oldIP, took: HedgeDelay, moves: 1},
		"dead broker, no DNS":     {then: networkState{err: errDNSTimeout, refusing: oldIP}, want: "because DNS"},
		"expired":                 {then: networkState{ip: newIP, delay: lateLookup}, age: expired, want: newIP, took: lateLookup},
		"expired, and DNS fails":  {then: networkState{err: errDNSTimeout}, age: expired, want: "DNS: "},
		"verified TLS, a day old": {then: networkState{err: errDNSTimeout}, age: 24 * time.Hour, verifiesTLS: true, want: oldIP},
	} {
		t.Run(name, func(t *testing.T) {
			onNetwork(t, func(t *testing.T, n *fakeNetwork) {
				n.verifiesTLS = c.verifiesTLS
				n.wantDial(t, oldIP, 0)
				time.Sleep(c.age)
				n.state.Store(&c.then)
				n.wantDial(t, c.want, c.took)
				n.areConnsClosed.Store(c.then.err != nil) // an open one would repeat the lookup

				time.Sleep(time.Minute)
				if lookups, moves := n.lookups.Load(), n.moves.Load(); lookups != 2 || moves != c.moves {
					t.Errorf("got %d lookups and %d moves, want 2 and %d", lookups, moves, c.moves)
				}
			})
		})
	}
}

func TestFailedLookupsConfirmNothing(t *testing.T) {
	onNetwork(t, func(t *testing.T, n *fakeNetwork) {
		n.wantDial(t, oldIP, 0)
		n.state.Store(&networkState{err: errDNSTimeout})
		time.Sleep(maxAddressAge)
		n.wantDial(t, oldIP, 0)
		time.Sleep(time.Second)
		n.wantDial(t, "DNS: ", 0)
	})
}

func TestDialsShareASlowLookup(t *testing.T) {
	onNetwork(t, func(t *testing.T, n *fakeNetwork) {
		startedAt := time.Now()
		n.state.Store(&networkState{ip: oldIP, delay: lateLookup})
		var wg sync.WaitGroup
		for range 10 {
			wg.Go(func() { n.wantDial(t, oldIP, lateLookup) })
		}
		wg.Go(func() { n.connect(t.Context(), "other") })
		wg.Wait()

		n.state.Store(&networkState{err: errDNSTimeout, delay: lateLookup})
		n.connect(t.Context(), "failing")
		if lookups, waited := n.lookups.Load(), n.names.waitedSince(startedAt); lookups != 3 || waited != lateLookup {
			t.Errorf("got %d lookups and a wait of %v, want one lookup for each name, and %v", lookups, waited, lateLookup)
		}
		if got := fmt.Sprint(n.names.describeProblem("kafka")); got != "DNS took 6s to resolve kafka" {
			t.Errorf("got the problem %q, want the lookup's duration", got)
		}
	})
}

func TestRotatingNameKeepsItsSecondConnection(t *testing.T) {
	onNetwork(t, func(t *testing.T, n *fakeNetwork) {
		for i := range 5 {
			n.state.Store(&networkState{ip: fmt.Sprint("192.0.2.", i), delay: lateLookup})
			n.connect(t.Context(), "kafka")
			time.Sleep(2 * lateLookup)
		}
		if moves := n.moves.Load(); moves != 1 {
			t.Errorf("got %d closed connections, want 1", moves)
		}
	})
}

func TestRememberedNamesAreBounded(t *testing.T) {
	onNetwork(t, func(t *testing.T, n *fakeNetwork) {
		for _, state := range []networkState{{ip: oldIP}, {err: errDNSTimeout}, {err: errNoSuchName}} {
			n.state.Store(&state)
			for i := range 2 * maxHostNames {
				n.connect(t.Context(), fmt.Sprint(state.err, i))
			}
		}
		hasLast := n.names.results.Contains(fmt.Sprint(nil, 2*maxHostNames-1))
		if got := n.names.results.Len(); got != maxHostNames || !hasLast || len(n.names.pending) > 0 {
			t.Errorf("got %d names and %d lookups, want the last %d names that exist", got, len(n.names.pending), maxHostNames)
		}
	})
}

func TestOnlyTheBrokersSilenceMakesItUnreachable(t *testing.T) {
	const lookupTime = 20 * time.Second
	for name, c := range map[string]struct {
		state           networkState
		wantUnreachable bool
	}{
		"slow DNS":      {state: networkState{ip: oldIP, delay: lookupTime}},
		"failing DNS":   {state: networkState{err: errDNSTimeout, delay: lookupTime}},
		"silent broker": {state: networkState{ip: oldIP, delay: lookupTime, silent: oldIP}, wantUnreachable: true},
	} {
		onNetwork(t, func(t *testing.T, n *fakeNetwork) {
			n.state.Store(&c.state)
			m := NewMonitor(Config{Timeout: timeout, Connect: n.connect})
			defer m.Close()
			health := m.Health("kafka")
			health.Suspect()

			time.Sleep(lookupTime)
			duringLookup := health.IsUnreachable()
			time.Sleep(timeout)
			if got := health.IsUnreachable(); duringLookup || got != c.wantUnreachable {
				t.Errorf("%s: unreachable is %v during the lookup and %v after it, want false and %v",
					name, duringLookup, got, c.wantUnreachable)
			}
		})
	}
}
