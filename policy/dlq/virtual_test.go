package dlq

import (
	"context"
	"net"
	"net/netip"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/internal/util/sockets"
)

// virtualHost exists only in memory, for tests with the clock of synctest. Each cluster has a port of its own, because
// package failover keeps its state by address.
var virtualHost = netip.MustParseAddr("127.79.0.1")

var (
	virtualNetworks  sync.Map // a *kfake.VirtualNetwork by address
	virtualPortCount atomic.Int32
)

// routeVirtualHost must be called before any test runs.
func routeVirtualHost() {
	dialTCP := sockets.Dial
	sockets.Dial = func(d *net.Dialer, ctx context.Context, network, address string) (net.Conn, error) {
		if virtual, found := virtualNetworks.Load(address); found {
			return virtual.(*kfake.VirtualNetwork).DialContext(ctx, network, "localhost:1")
		}
		return dialTCP(d, ctx, network, address)
	}
}

type virtualListener struct {
	net.Listener
	address netip.AddrPort
}

func (l virtualListener) Addr() net.Addr { return net.TCPAddrFromAddrPort(l.address) }

// newVirtualRig is newRig for a bubble of synctest.
func newVirtualRig(t *testing.T) *rig {
	address := netip.AddrPortFrom(virtualHost, uint16(virtualPortCount.Add(1)))
	network := new(kfake.VirtualNetwork)
	virtualNetworks.Store(address.String(), network)

	r := newRig(t, kfake.ListenFn(func(string, string) (net.Listener, error) {
		listener, err := network.Listen("tcp", "localhost:1")
		return virtualListener{Listener: listener, address: address}, err
	}))
	r.read = []kgo.Opt{kgo.Dialer(func(ctx context.Context, kind, _ string) (net.Conn, error) {
		return network.DialContext(ctx, kind, "localhost:1")
	})}
	return r
}

// limitedTo returns settings in which g1 has a delivery limit.
func limitedTo(limit int) groupSettings {
	return groupSettings{kmsg.ConfigResourceTypeGroupConfig: {"g1": {settingGroupLimit: strconv.Itoa(limit)}}}
}

// allLetters reads the dead letters that a topic has now.
func (r *rig) allLetters(topic string) []*kgo.Record {
	r.t.Helper()
	var total int64
	for _, partition := range r.cluster.PartitionInfos(topic) {
		total += partition.HighWatermark
	}
	return r.consume(topic, func(all []*kgo.Record) bool { return int64(len(all)) >= total })
}
