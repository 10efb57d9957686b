// Package kafka boots Apache Kafka brokers for tests: KRaft nodes of one release, from the jars of Maven Central, on
// free ports of 127.0.0.1, within seconds. Every process dies with the test binary.
//
// A node has four listeners:
//
//   - INTERNAL is for the other brokers and for the tests' own clients.
//   - CLIENT is for the clients and proxies under test.
//   - RELAYED is for tests with a relay in front of the broker. It is advertised at the relay's host.
//   - CONTROLLER is for the controllers.
//
// Clusters with users also have listeners with TLS: see Listener.
package kafka

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/base64"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/internal/certs/certgen"
	"github.com/ackproxy/ackproxy/internal/testkit"
)

// RelayHost is the advertised host of RELAYED listeners. The ports are the same as on 127.0.0.1. It is longer than any
// other host of the tests, so that rewritten addresses change their length.
const RelayHost = "127.100.100.103"

// Options say which cluster to boot.
type Options struct {
	Version string // "4.4.0"
	Nodes   int    // 1 or 3; their ids are 1 to Nodes
	// Users has names, separated by commas. If it is set, CLIENT and RELAYED require SASL as one of these users (PLAIN
	// or SCRAM-SHA-256, with Password as the password), and users only have the rights that Allow gives them. The
	// tests' own clients may do everything. The cluster also has the listeners with TLS.
	Users string
	// Patience is how long a broker may be silent before others take over; 0: 3 s. On a busy machine, a healthy broker
	// may be silent for longer.
	Patience time.Duration
	// Host is an address of this machine. If it is set, RELAYED listens and is advertised there, and needs no relay:
	// this is for clients in other network namespaces.
	Host string
	// Subnet has the first three parts of an IPv4 address. If it is set, node n runs in the network namespace "kafka-n", where
	// it has the address Subnet.1n. The caller makes these, and sets the listeners in Properties.
	Subnet string
	// Cold makes Boot leave out WarmUp, so that the brokers have no coordinator yet.
	Cold bool
	// Properties has lines that follow template/server.properties, and so override it. It is a template with the same fields.
	Properties string
	// Classpath has more classes for the brokers.
	Classpath string
	// SystemProperty is NAME=VALUE for the brokers' JVM, or empty.
	SystemProperty string
}

// Cluster is a running set of brokers. The caller must call Close.
type Cluster struct {
	Options
	ID    string      // cluster id
	Nodes []*Node     // the node with id n is Nodes[n-1]
	Dir   string      // data, logs and certificates; Close removes it
	CA    *certgen.CA // signs the certificates of brokers and users

	admin *kgo.Client // connected to the INTERNAL listeners
}

// Boot formats and starts a cluster. It returns when Metadata lists every broker and a share group has consumed a
// record: the first consumption in a cluster takes seconds longer than later ones.
func Boot(ctx context.Context, o Options) (*Cluster, error) {
	jars, err := Jars(ctx, o.Version)
	if err != nil {
		return nil, err
	}
	dir, err := os.MkdirTemp("", "ackproxy-kafka-")
	if err != nil {
		return nil, err
	}
	c := &Cluster{Options: o, ID: uuid(), Dir: dir}
	if err := c.boot(ctx, jars); err != nil {
		err = fmt.Errorf("boot Kafka %s: %w\n%s", o.Version, err, c.Logs(40))
		return nil, errors.Join(err, c.Close())
	}
	return c, nil
}

func (c *Cluster) boot(ctx context.Context, jars string) error {
	if err := c.layOut(jars); err != nil {
		return err
	}
	for _, n := range c.Nodes {
		if err := n.format(ctx); err != nil {
			return err
		}
	}
	for _, n := range c.Nodes {
		if err := n.Start(); err != nil {
			return err
		}
	}
	var err error
	if c.admin, err = c.NewClient(); err != nil {
		return err
	}
	if err := c.Ready(ctx); err != nil {
		return err
	}
	if err := c.addScram(ctx); err != nil {
		return err
	}
	if c.Cold {
		return nil
	}
	return c.WarmUp(ctx)
}

// layOut chooses ports and writes the configuration of every node.
func (c *Cluster) layOut(jars string) error {
	if err := c.certify(); err != nil {
		return err
	}
	ports := 4 + len(secure)
	base, err := testkit.ReservePorts(ports * c.Options.Nodes)
	if err != nil {
		return err
	}
	var voters []string
	for i := range c.Options.Nodes {
		n := &Node{ID: int32(i + 1), cluster: c, jars: jars, dir: filepath.Join(c.Dir, fmt.Sprintf("n%d", i+1)), base: base + ports*i}
		c.Nodes = append(c.Nodes, n)
		voters = append(voters, fmt.Sprintf("%d@%s:%d", n.ID, n.host(), n.base+3))
	}
	for _, n := range c.Nodes {
		if err := n.configure(strings.Join(voters, ",")); err != nil {
			return err
		}
	}
	return nil
}

// relayHost returns the advertised host of the RELAYED listeners.
func (c *Cluster) relayHost() string { return cmp.Or(c.Host, RelayHost) }

// Close kills every node and removes the directory.
func (c *Cluster) Close() error {
	if c.admin != nil {
		c.admin.Close()
	}
	var errs []error
	for _, n := range c.Nodes {
		errs = append(errs, n.Kill())
	}
	return errors.Join(append(errs, os.RemoveAll(c.Dir))...)
}

// Bootstrap returns the CLIENT addresses of all nodes, separated by commas.
func (c *Cluster) Bootstrap() string { return strings.Join(c.addrs((*Node).Client), ",") }

// RelayedBootstrap returns the advertised addresses of the RELAYED listeners, separated by commas.
func (c *Cluster) RelayedBootstrap() string { return strings.Join(c.addrs((*Node).Relayed), ",") }

// InternalBootstrap returns the INTERNAL addresses, separated by commas. They need no credentials.
func (c *Cluster) InternalBootstrap() string { return strings.Join(c.addrs((*Node).internal), ",") }

func (c *Cluster) addrs(of func(*Node) string) []string {
	var all []string
	for _, n := range c.Nodes {
		all = append(all, of(n))
	}
	return all
}

// Client returns a client on the INTERNAL listeners. The cluster owns it.
func (c *Cluster) Client() *kgo.Client { return c.admin }

// Admin returns an administration client on the INTERNAL listeners. The cluster owns it.
func (c *Cluster) Admin() *kadm.Client { return kadm.NewClient(c.admin) }

// Logs returns the last lines of each node's output, for the report of a failed test.
func (c *Cluster) Logs(lines int) string {
	var b strings.Builder
	for _, n := range c.Nodes {
		fmt.Fprintf(&b, "--- node %d (Kafka %s)\n%s\n", n.ID, c.Version, Tail(n.log(), lines))
	}
	return b.String()
}

// Tail returns the last lines of a file.
func Tail(path string, lines int) string {
	data, err := os.ReadFile(path)
	if err != nil {
		return err.Error()
	}
	all := strings.Split(strings.TrimSpace(string(data)), "\n")
	return strings.Join(all[max(0, len(all)-lines):], "\n")
}

// uuid returns a new id in Kafka's format: 22 characters of base64url.
func uuid() string {
	var b [16]byte
	_, _ = rand.Read(b[:])
	b[0] &= 0x7f // the id must not begin with a dash: command lines would read it as an option
	return base64.RawURLEncoding.EncodeToString(b[:])
}

// NewClient returns another client like that of Client. Clients must not share options, because they write to some.
func (c *Cluster) NewClient(opts ...kgo.Opt) (*kgo.Client, error) {
	return kgo.NewClient(append([]kgo.Opt{kgo.SeedBrokers(c.addrs((*Node).internal)...), kgo.MetadataMinAge(10 * time.Millisecond),
		kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerBatchCompression(kgo.NoCompression())}, opts...)...)
}
