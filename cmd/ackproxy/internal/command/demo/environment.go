package demo

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"slices"
	"time"

	"github.com/rs/zerolog"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/app"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/app/embedded"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/config"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/view/render"
	"github.com/ackproxy/ackproxy/internal/kafka/kafkaclient"
	"github.com/ackproxy/ackproxy/policy/audit"
	"github.com/ackproxy/ackproxy/proxy"
)

// Instance is the name of the proxy in the audit log.
const Instance = render.DemoInstance

// group is the share group of all members.
const group = "demo"

// recentEventBytes is how many bytes of its log the proxy remembers. The report has no file to read, and the page may
// open late.
const recentEventBytes = 32 << 20

// topic is a topic for the producer.
type topic struct {
	name       string
	partitions int32
}

// topicNames are the names of all topics.
var topicNames = []string{"orders", "refunds"}

// environment has everything that the clients use: brokers in this process, the proxy and its audit log.
type environment struct {
	certs        certificates
	files        tempFiles
	tlsFlags     []string // with which other commands trust the brokers
	cluster      *kfake.Cluster
	apps         []*app.App
	fleet        *fleetReaders // nil with one proxy
	server       *proxy.Server // the first proxy
	leakDetector *leakDetector
	served       []<-chan error
}

// startEnvironment starts all parts. Audit events go to auditLog, and the log of the proxy goes to log. On an error, it
// cleans up.
func startEnvironment(o Options, auditLog, log io.Writer) (s *environment, err error) {
	s = &environment{}
	defer func() {
		if err != nil {
			s.close()
			s = nil
		}
	}()

	if o.TLS {
		if s.certs, err = newCertificates(); err != nil {
			return s, fmt.Errorf("certificates: %w", err)
		}
	}

	listen := func(string, string) (net.Listener, error) { return o.Ports.Listen() }
	if s.cluster, err = embedded.NewCluster(kfake.NumBrokers(o.Brokers), kfake.ListenFn(listen),
		kfake.TLS(s.certs.brokers), kfake.BrokerConfigs(map[string]string{
			"group.share.heartbeat.interval.ms": "1000", // so that members get their partitions quickly
		})); err != nil {
		return s, fmt.Errorf("embedded brokers: %w", err)
	}

	s.cluster.SetGroupConfigs(group, map[string]string{"share.auto.offset.reset": "earliest"})
	c := app.EmbeddedConfig(s.cluster.ListenAddrs(), auditLog)
	s.certs.applyToProxyConfig(&c)

	c.Policies = []config.Policy{dlqPolicy(s.cluster.ListenAddrs(), &s.certs, !o.Once)}
	if !o.Once { // scripts rely on the counts of a seed
		if err := s.writeFiles(); err != nil {
			return s, fmt.Errorf("temporary files: %w", err)
		}
		c.Policies = slices.Insert(c.Policies, 0, config.RulesFrom(s.files.rulesPath()))
		c.Memory.RecentLines = recentEventBytes
	}

	if err := s.startProxies(o, c, auditLog, log); err != nil {
		return s, err
	}
	if s.leakDetector, err = newLeakDetector(s.cluster.ListenAddrs(), s.isProxyAddr); err != nil {
		return s, err
	}

	s.leakDetector.tls = s.certs.clients
	return s, nil
}

func (e *environment) writeFiles() (err error) {
	e.files, err = createTempFiles()
	if err != nil || e.certs.dir == "" {
		return err
	}
	path, err := e.files.writeTLSConfig(e.cluster.ListenAddrs()[0], e.certs.caPath())
	e.tlsFlags = []string{"-c", path}
	return err
}

func (e *environment) startProxies(o Options, c config.Config, auditLog, log io.Writer) (err error) {
	options := app.Options{Instance: Instance, Cluster: "demo", Admin: o.Admin, Program: e.files.program}
	brokers := map[int32]string{}
	for id, address := range e.cluster.ListenAddrs() {
		brokers[int32(id)] = address
	}

	for i := range max(o.Proxies, 1) {
		if err := o.Ports.Assign(&c, brokers); err != nil {
			return err
		}
		if o.Proxies > 1 {
			c.Audit.Sinks, options = []audit.Sink{fleetSink}, app.Options{
				Instance: fmt.Sprintf("%s-pod-%d", Instance, i+1),
			}
		}

		a, err := app.New(context.Background(), c, zerolog.New(log).Level(zerolog.WarnLevel), options)
		if err != nil {
			return fmt.Errorf("proxy: %w", err)
		}

		e.apps, e.served = append(e.apps, a), append(e.served, a.Start())
		if len(a.Server().Listeners()) <= len(c.Upstream.Nodes) {
			return errors.New("--ports: another process has just taken a port: try again")
		}
	}

	e.server = e.apps[0].Server()
	if o.Proxies > 1 {
		e.fleet, err = e.startAuditTopicReaders(o, c, auditLog)
	}
	return err
}

// isProxyAddr reports whether addr belongs to a proxy.
func (e *environment) isProxyAddr(addr string) bool {
	for _, a := range e.apps {
		for _, l := range a.Server().Listeners() {
			if l.Addr == addr {
				return true
			}
		}
	}
	return false
}

// newClient returns a client that knows only the address of the proxy. The caller must close it.
func (e *environment) newClient(name string, opts ...kgo.Opt) (*kgo.Client, error) {
	cl, err := kgo.NewClient(append([]kgo.Opt{kgo.SeedBrokers(e.server.Addr()), kgo.ClientID(name),
		kgo.Dialer(e.leakDetector.scanningDialer(name))}, opts...)...)
	if err != nil {
		return nil, fmt.Errorf("client %s: %w", name, err)
	}
	return cl, nil
}

// createTopics creates the topics, with leaders on all brokers.
func (e *environment) createTopics(ctx context.Context, admin *kadm.Client, topics []topic) error {
	configs := map[string]*string{
		"segment.bytes": new("1048576"), // deleted records free their memory only by whole segments
		"retention.ms":  new("-1"),      // the DLQ policy warns of the brokers' default
	}
	brokers := int32(len(e.cluster.ListenAddrs()))
	for i, t := range topics {
		made, err := admin.CreateTopic(ctx, t.partitions, int16(min(brokers, kafkaclient.SafeReplicas)),
			configs, t.name)
		if err == nil {
			err = made.Err
		}
		for p := int32(0); p < t.partitions && err == nil; p++ {
			err = e.cluster.MoveTopicPartition(t.name, p, (p+int32(i))%brokers)
		}
		if err != nil {
			return fmt.Errorf("topic %s: %w", t.name, err)
		}
	}

	return nil
}

// close stops all parts: first the proxy, then the audit log, then the policy and the brokers. The clients must be
// closed before.
func (e *environment) close() error {
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()

	var errs []error
	for i, a := range e.apps {
		errs = append(errs, a.Stop(ctx))
		if len(e.served[i]) > 0 {
			errs = append(errs, <-e.served[i])
		}
	}

	if e.fleet != nil {
		errs = append(errs, e.fleet.close(ctx))
	}
	if e.cluster != nil {
		e.cluster.Close()
	}
	return errors.Join(append(errs, os.RemoveAll(e.certs.dir), os.RemoveAll(e.files.dir))...) // either may be ""
}
