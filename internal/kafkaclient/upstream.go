package kafkaclient

import (
	"context"
	"fmt"
	"maps"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Upstream says how the proxy reaches the cluster behind it.
type Upstream struct {
	Bootstrap   []string         // host:port
	Nodes       map[int32]string // addresses that replace those that brokers advertise
	HostPattern string           // the same for all other brokers, with {id} for the node id
	TLS         *TLS             // nil: plain text
}

// Resolve returns the cluster with what it takes from the upstream, which may be nil. Without a bootstrap, the cluster
// is the upstream, and has its TLS unless it has its own. A cluster that shares a bootstrap address with the upstream
// finds and checks the brokers as the proxy does, but never borrows its certificate.
func (c Cluster) Resolve(up *Upstream) Cluster {
	if up == nil {
		return c
	}
	if len(c.Bootstrap) == 0 {
		if c.Bootstrap = up.Bootstrap; c.TLS == nil {
			c.TLS = up.TLS
		}
	}
	seeds, _, _ := c.Seeds() // Options reports the error
	if !slices.ContainsFunc(seeds, up.hasSeed) {
		return c
	}
	c.upstream = up
	if c.TLS == nil && up.TLS != nil { // that address does not speak plain text
		c.TLS = &TLS{CA: up.TLS.CA}
	}
	if c.TLS != nil && c.TLS.ServerName == "" && up.TLS != nil {
		c.TLS = new(*c.TLS)
		c.TLS.ServerName = up.TLS.ServerName
	}
	return c
}

func (u *Upstream) hasSeed(address string) bool {
	return slices.ContainsFunc(u.Bootstrap, func(seed string) bool { return strings.EqualFold(seed, address) })
}

func (u *Upstream) overridesAddresses() bool {
	return u != nil && (len(u.Nodes) > 0 || u.HostPattern != "")
}

// address returns where the proxy reaches a broker.
func (u *Upstream) address(id int32, advertised string) string {
	if address, ok := u.Nodes[id]; ok {
		return address
	}
	if u.HostPattern != "" {
		return strings.ReplaceAll(u.HostPattern, "{id}", strconv.Itoa(int(id)))
	}
	return advertised
}

// resolverTTL limits how long an advertised address stands for a node id, since pods can swap their addresses.
const resolverTTL = 30 * time.Second

// resolver dials brokers at the addresses of the Upstream. The client library gives a dialer only the advertised
// address, so the resolver asks the cluster which node has it.
type resolver struct {
	upstream *Upstream
	seeds    []string
	opts     []kgo.Opt // for a client that does not use the resolver
	direct   dialFunc

	lock    chan struct{}      // guards the fields below; a channel, so that waiting ends with the context
	nodes   map[string][]int32 // by advertised address
	expires time.Time
}

func newResolver(up *Upstream, seeds []string, opts []kgo.Opt, direct dialFunc) *resolver {
	all := slices.AppendSeq(slices.Clone(seeds), maps.Values(up.Nodes))
	return &resolver{upstream: up, seeds: seeds, opts: append(opts, kgo.SeedBrokers(all...)), direct: direct, lock: make(chan struct{}, 1)}
}

func (r *resolver) dial(ctx context.Context, network, address string) (net.Conn, error) {
	ids, err := r.lookup(ctx, address)
	switch {
	case err != nil:
		return nil, err
	case len(ids) > 1:
		return nil, fmt.Errorf("the brokers %v all advertise %s (give each its own address in advertised.listeners)", ids, address)
	case len(ids) == 1:
		address = r.upstream.address(ids[0], address)
	}
	return r.direct(ctx, network, address)
}

// lookup returns the nodes that advertise an address. There may be none for a bootstrap address.
func (r *resolver) lookup(ctx context.Context, address string) ([]int32, error) {
	select {
	case r.lock <- struct{}{}:
		defer func() { <-r.lock }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	ids, seed := r.nodes[address], slices.Contains(r.seeds, address)
	if (ids != nil || seed) && time.Now().Before(r.expires) {
		return ids, nil
	}
	if err := r.refresh(ctx); err != nil && ids == nil {
		return nil, err
	}
	if ids = r.nodes[address]; ids == nil && !seed { // from here, the address may lead to another cluster
		return nil, &net.OpError{Op: "dial", Net: "tcp", Err: fmt.Errorf("no broker advertises %s any more", address)}
	}
	return ids, nil
}

// refresh asks the first broker that answers.
func (r *resolver) refresh(ctx context.Context) error {
	client, err := kgo.NewClient(r.opts...)
	if err != nil {
		return err
	}
	defer client.Close()
	for _, broker := range client.SeedBrokers() {
		var answer *kmsg.MetadataResponse
		if answer, err = Metadata(ctx, broker); err != nil {
			continue
		}
		r.nodes, r.expires = map[string][]int32{}, time.Now().Add(resolverTTL)
		for _, b := range answer.Brokers {
			address := net.JoinHostPort(b.Host, strconv.Itoa(int(b.Port)))
			r.nodes[address] = append(r.nodes[address], b.NodeID)
		}
		return nil
	}
	return err
}
