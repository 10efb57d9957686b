package testkit

import (
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"strconv"
	"sync"
	"testing"
)

// Reserved ports lie below the kernel's range for outgoing connections and for listeners on port 0. So a server that a
// test has stopped finds its port still free.
const (
	firstPort = 10_000
	lastPort  = 32_000
)

// Ports returns the first of n consecutive TCP ports on which nothing listens. No other test, in any process, gets
// them before this test has ended.
func Ports(t testing.TB, n int) int {
	t.Helper()
	r, err := reservePortRange(n)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(r.release)
	return r.first
}

// UnusedAddress returns a host:port that refuses connections, until the test itself listens there.
func UnusedAddress(t testing.TB) string {
	t.Helper()
	return "127.0.0.1:" + strconv.Itoa(Ports(t, 1))
}

// ReservePorts is like Ports, but the ports stay reserved until the process ends.
func ReservePorts(n int) (int, error) {
	r, err := reservePortRange(n)
	if err != nil {
		return 0, err
	}
	permanentReservations.Store(r, true)
	return r.first, nil
}

// permanentReservations has the reservations of ReservePorts. The garbage collector would close their sockets.
var permanentReservations sync.Map

// reservation holds the UDP port of the same number for each TCP port. That leaves the TCP port to any process that
// the test starts. The kernel gives a UDP port to one socket only, and frees it even if the test is killed.
type reservation struct {
	first   int
	sockets []io.Closer
}

func reservePortRange(n int) (*reservation, error) {
	var err error
	for range 200 {
		r := &reservation{first: firstPort + rand.IntN(lastPort-firstPort-n)}
		err = r.claimPorts(n)
		if err == nil {
			return r, nil
		}
		r.release()
	}
	return nil, fmt.Errorf("no %d free ports in a row: %w", n, err)
}

func (r *reservation) claimPorts(n int) error {
	for port := r.first; port < r.first+n; port++ {
		socket, err := net.ListenUDP("udp4", &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1), Port: port})
		if err != nil {
			return err
		}
		r.sockets = append(r.sockets, socket)
		if err := checkUnused(port); err != nil {
			return err
		}
	}
	return nil
}

func (r *reservation) release() {
	for _, socket := range r.sockets {
		socket.Close()
	}
}
