package e2e

import (
	"encoding/binary"
	"io"
	"net"
	"strconv"
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/e2e/gateway"
	"github.com/ackproxy/ackproxy/e2e/tap"
)

// replicaBalancer is a load balancer at balancerHost whose choices a test makes. The replicas must advertise that host.
type replicaBalancer struct {
	replicas   []*gateway.Gateway
	current    atomic.Pointer[gateway.Gateway] // gets the new connections; at first, the first replica
	forFetches atomic.Pointer[gateway.Gateway] // if set, it gets those that begin with a ShareFetch instead
}

func startReplicaBalancer(t *testing.T, replicas ...*gateway.Gateway) *replicaBalancer {
	b := &replicaBalancer{replicas: replicas}
	b.current.Store(replicas[0])
	// In a test, each replica has ports of its own. So the ports of each must lead to all of them.
	for _, g := range replicas {
		for distance := range g.Brokers + 2 {
			listener, err := net.Listen("tcp", net.JoinHostPort(balancerHost, strconv.Itoa(g.Port+distance)))
			noError(t, err)
			t.Cleanup(func() { listener.Close() })
			go b.accept(listener, distance)
		}
	}
	return b
}

// accept serves the port at a distance from the bootstrap port.
func (b *replicaBalancer) accept(listener net.Listener, distance int) {
	dial := func(g *gateway.Gateway) (net.Conn, error) {
		return net.Dial("tcp", net.JoinHostPort(gateway.Host, strconv.Itoa(g.Port+distance)))
	}
	for {
		client, err := listener.Accept()
		if err != nil {
			return
		}
		go b.serve(client, dial)
	}
}

// serve relays one connection. An error only ends it, which its client sees.
func (b *replicaBalancer) serve(client net.Conn, dial func(*gateway.Gateway) (net.Conn, error)) {
	defer client.Close()
	replica, err := dial(b.current.Load())
	if err != nil {
		return
	}
	defer replica.Close()
	if other := b.forFetches.Load(); other != nil {
		first, err := requestAfterVersions(client, replica)
		if err != nil {
			return
		}
		if keyOf(first) == kmsg.ShareFetch {
			replica.Close()
			if replica, err = dial(other); err != nil {
				return
			}
			defer replica.Close()
		}
		if _, err := replica.Write(first); err != nil {
			return
		}
	}
	go func() {
		io.Copy(replica, client)
		replica.Close()
	}()
	io.Copy(client, replica)
}

// requestAfterVersions lets a replica answer ApiVersions, with which every connection begins. It returns the next request,
// which shows what the connection is for.
func requestAfterVersions(client, replica net.Conn) ([]byte, error) {
	for {
		request, err := tap.ReadFrame(client)
		if err != nil || keyOf(request) != kmsg.ApiVersions {
			return request, err
		}
		if _, err := replica.Write(request); err != nil {
			return nil, err
		}
		answer, err := tap.ReadFrame(replica)
		if err != nil {
			return nil, err
		}
		if _, err := client.Write(answer); err != nil {
			return nil, err
		}
	}
}

func keyOf(request []byte) kmsg.Key { return kmsg.Key(binary.BigEndian.Uint16(request[4:])) }
