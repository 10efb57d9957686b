package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/plain"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/clitest"
	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/internal/testkit/testenv"
)

// tenant is a sidecar with the audit topic and the DLQ, and a cluster that counts what the sidecar sends.
type tenant struct {
	*testing.T
	cluster *kfake.Cluster
	proxy   *clitest.Instance

	requests, authentications, connections atomic.Int64
	refusesPassword, hangsUp, resets       atomic.Bool
}

type countingListener struct {
	net.Listener
	tenant *tenant
}

func (l countingListener) Accept() (net.Conn, error) {
	for {
		conn, err := l.Listener.Accept()
		l.tenant.connections.Add(1)
		if err != nil || !l.tenant.hangsUp.Load() {
			return conn, err
		}
		go hangUp(conn.(*net.TCPConn), l.tenant.resets.Load())
	}
}

// hangUp ends a connection in a chosen way. A plain Close resets it only if the request happens to have arrived, and
// franz-go dials twice more after a reset.
func hangUp(conn *net.TCPConn, reset bool) {
	defer conn.Close()
	if reset {
		conn.Read(make([]byte, 1))
		conn.SetLinger(0)
		return
	}
	conn.CloseWrite()
	io.Copy(io.Discard, conn)
}

func newTenant(t *testing.T) *tenant {
	x := &tenant{T: t}
	listen := func(network, address string) (net.Listener, error) {
		l, err := net.Listen(network, address)
		return countingListener{l, x}, err
	}

	x.cluster = testkit.Broker(t, kfake.ListenFn(listen), kfake.SeedTopics(1, "orders", "dlq.orders"),
		kfake.EnableSASL(), kfake.Superuser("PLAIN", "sidecar", "p"), kfake.Superuser("PLAIN", "member", "p"))
	x.cluster.SetGroupConfigs("billing", map[string]string{"share.auto.offset.reset": "earliest"})
	x.cluster.Control(func(request kmsg.Request) (kmsg.Response, error, bool) {
		x.requests.Add(1)
		authenticate, ok := request.(*kmsg.SASLAuthenticateRequest)
		if !ok || !strings.Contains(string(authenticate.SASLAuthBytes), "sidecar") {
			return nil, nil, false
		}
		x.authentications.Add(1)
		x.cluster.KeepControl()
		return &kmsg.SASLAuthenticateResponse{
			Version:   authenticate.Version,
			ErrorCode: kerr.SaslAuthenticationFailed.Code,
		}, nil, x.refusesPassword.Load()
	})
	return x
}

func (t *tenant) start(dlq string) {
	config := fmt.Sprintf("kafka_client: {sasl: {mechanism: PLAIN, username: sidecar, password_file: %s}}\ndrain: {grace_period: 15s}\n"+
		"audit: {sinks: ['kafka:audit']}\npolicies: [{name: dlq, builtin: dlq, config: {%s}}]",
		clitest.ConfigFile(t.T, "p"), dlq)
	t.proxy = clitest.Start(t.T, "-c", clitest.ConfigFile(t.T, config), "--upstream", t.cluster.ListenAddrs()[0])
	go io.Copy(io.Discard, t.proxy.Out)
}

// settle produces a record, and acknowledges it through the sidecar.
func (t *tenant) settle(status kgo.AckStatus) {
	member, err := kgo.NewClient(kgo.SeedBrokers(t.proxy.Address),
		kgo.SASL(plain.Auth{User: "member", Pass: "p"}.AsMechanism()),
		kgo.ConsumeTopics("orders"), kgo.ShareGroup("billing"), kgo.FetchMaxWait(50*time.Millisecond))
	if err != nil {
		t.Fatal(err)
	}
	defer member.Close()

	ctx, cancel := context.WithTimeout(t.Context(), testkit.Patience)
	defer cancel()

	err = member.ProduceSync(ctx, &kgo.Record{Topic: "orders"}).FirstErr()
	for ctx.Err() == nil && member.PollFetches(ctx).NumRecords() == 0 {
	}

	member.MarkAcks(status)
	if err := cmp.Or(err, member.FlushAcks(ctx), ctx.Err()); err != nil {
		t.Fatal(err)
	}
}

// wantAtMost counts during a period. A slow machine only lowers the count.
func (t *tenant) wantAtMost(most int64, what string, counter *atomic.Int64, period func()) {
	before := counter.Load()
	period()
	counted := counter.Load() - before
	t.Logf("%d %s", counted, what)
	if counted > most {
		t.Errorf("%d %s, want at most %d", counted, what, most)
	}
}

func (t *tenant) wantDeadLetter(when string) {
	if n := t.cluster.PartitionInfo("dlq.orders", 0).HighWatermark; n != 1 {
		t.Errorf("%d dead letters %s, want 1", n, when)
	}
}

// stop expects the shutdown to send all that has waited, although the backoff is longer than the grace period.
func (t *tenant) stop() {
	t.proxy.Signal(syscall.SIGTERM)
	status := t.proxy.Wait()
	if t.cluster.TopicInfo("audit.index") == nil ||
		t.cluster.PartitionInfo("audit.index", 1).HighWatermark == 0 || status != 0 {
		t.Errorf("exit status %d, want 0 and the last heartbeat in the audit topic", status)
	}
}

func TestLoadOnTheCluster(t *testing.T) {
	const needs = "two minutes of failures"
	testenv.Needs(t, needs)
	testenv.BeforeRelease(t, needs)
	t.Parallel()
	aMinute := func() { time.Sleep(time.Minute) }
	var running sync.WaitGroup // all at once, since they only wait
	defer running.Wait()

	for name, run := range map[string]func(*tenant){
		"below min.insync.replicas": func(x *tenant) {
			fault := x.cluster.Fault(kfake.Fault{
				Keys:  []kmsg.Key{kmsg.Produce},
				Err:   kerr.NotEnoughReplicas,
				Count: -1,
			})
			x.start("")
			time.Sleep(5 * time.Second) // the start has requests of its own
			x.wantAtMost(150, "requests in 45 s", &x.requests, func() { time.Sleep(45 * time.Second) })
			fault.Remove()
			x.stop()
		},
		"wrong password": func(x *tenant) {
			x.refusesPassword.Store(true)
			x.start("")
			x.settle(kgo.AckReject)
			aMinute()
			x.wantAtMost(30, "authentications in the second minute", &x.authentications, aMinute)
			x.refusesPassword.Store(false)
			x.stop()
			x.wantDeadLetter("after the shutdown")
		},
		"missing ACLs": func(x *tenant) {
			denied := func(topic string) kfake.Fault {
				return kfake.Fault{
					Keys:  []kmsg.Key{kmsg.Metadata},
					Topic: topic,
					Err:   kerr.TopicAuthorizationFailed,
					Count: -1,
				}
			}

			audit, dlq := x.cluster.Fault(denied("audit")), x.cluster.Fault(denied("dlq.orders"))
			x.start("")
			x.settle(kgo.AckReject)
			aMinute()
			x.wantAtMost(30, "authentications in the second minute", &x.authentications, func() {
				x.wantAtMost(100, "requests in the second minute", &x.requests, aMinute)
			})
			audit.Remove()
			dlq.Remove()
			x.stop()
			x.wantDeadLetter("after the shutdown")
		},
		"balancer without brokers": func(x *tenant) {
			x.hangsUp.Store(true)
			x.start("")
			aMinute()
			x.wantAtMost(30, "connections in the second minute", &x.connections, aMinute)
			x.hangsUp.Store(false)
			x.stop()
		},
		"balancer resets connections": func(x *tenant) {
			const probes, attempts, dialsPerAttempt = 13, 2 * 3, 6 // two clients, which wait 24 s or more
			x.hangsUp.Store(true)
			x.resets.Store(true)
			x.start("")
			aMinute()
			x.wantAtMost(probes+attempts*dialsPerAttempt, "connections in the second minute", &x.connections, aMinute)
			x.hangsUp.Store(false)
			x.stop()
		},
		"balancer loses its brokers": func(x *tenant) {
			x.start("")
			x.settle(kgo.AckReject)
			x.hangsUp.Store(true)
			x.cluster.Control(func(kmsg.Request) (kmsg.Response, error, bool) {
				x.cluster.KeepControl()
				return nil, io.EOF, x.hangsUp.Load()
			})
			aMinute()
			x.wantAtMost(30, "connections in the second minute", &x.connections, aMinute)
		},
		"no spool": func(x *tenant) {
			x.refusesPassword.Store(true)
			x.start("on_failure: [forward], budget: 10s")
			aMinute()
			x.refusesPassword.Store(false)
			time.Sleep(2 * time.Second) // attempts are a second apart
			x.settle(kgo.AckReject)
			x.wantDeadLetter("during the backoff")
		},
		"healthy": func(x *tenant) {
			x.start("")
			work := func() {
				for range 12 {
					x.settle(kgo.AckAccept)
					time.Sleep(5 * time.Second)
				}
			}
			work()
			x.wantAtMost(0, "authentications in the second minute", &x.authentications, work)
		},
	} {
		running.Go(func() { t.Run(name, func(t *testing.T) { run(newTenant(t)) }) })
	}
}
