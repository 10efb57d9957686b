package failover

import (
	"net"
	"testing"
	"time"
)

func TestFailedLookupIsRepeated(t *testing.T) {
	const conns, outage = 10, 2 * time.Hour
	for name, c := range map[string]struct {
		during    error
		ipAfter   string
		areClosed bool
		wantMoves int32
	}{
		"the address has moved":       {during: errDNSTimeout, ipAfter: newIP, wantMoves: conns},
		"the address has stayed":      {during: errDNSTimeout, ipAfter: oldIP},
		"the name was gone meanwhile": {during: errNoSuchName, ipAfter: newIP, wantMoves: conns},
		"the connections have closed": {during: errDNSTimeout, ipAfter: newIP, areClosed: true},
	} {
		t.Run(name, func(t *testing.T) {
			onNetwork(t, func(t *testing.T, n *fakeNetwork) {
				n.wantDial(t, oldIP, 0)
				n.state.Store(&networkState{err: errDNSTimeout})
				for range conns {
					n.wantDial(t, oldIP, 0)
				}

				n.lookups.Store(0)
				n.state.Store(&networkState{err: c.during})
				time.Sleep(outage + time.Second)
				if lookups, moves := n.lookups.Load(), n.moves.Load(); lookups != int32(outage/recheckInterval) || moves > 0 {
					t.Errorf("during the outage: got %d lookups and %d moves, want one series of lookups and no move", lookups, moves)
				}

				n.areConnsClosed.Store(c.areClosed)
				n.lookups.Store(0)
				n.state.Store(&networkState{ip: c.ipAfter})
				time.Sleep(time.Hour)
				wantLookups := int32(1)
				if c.areClosed {
					wantLookups = 0
				}
				if lookups, moves := n.lookups.Load(), n.moves.Load(); lookups != wantLookups || moves != c.wantMoves {
					t.Errorf("afterwards: got %d lookups and %d moves, want %d and %d", lookups, moves, wantLookups, c.wantMoves)
				}

				n.names.mu.Lock()
				defer n.names.mu.Unlock()
				if len(n.names.unconfirmed) > 0 {
					t.Errorf("got the entries %v, want none", n.names.unconfirmed)
				}
			})
		})
	}
}

func TestIsSocketOpen(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	conn, err := net.Dial("tcp", listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}

	before := isSocketOpen(conn)
	conn.Close()
	if after := isSocketOpen(conn); !before || after {
		t.Errorf("got %t before Close and %t after it, want true and false", before, after)
	}
}
