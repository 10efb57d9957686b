package e2e

import (
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/e2e/attack"
	"github.com/ackproxy/ackproxy/e2e/gateway"
	"github.com/ackproxy/ackproxy/e2e/kafka"
	"github.com/ackproxy/ackproxy/internal/testkit"
)

// attackBorrowedCredentials connects without credentials to a proxy that has a password or a client certificate in kafka_client.
func attackBorrowedCredentials(t *testing.T, c *kafka.Cluster) {
	f := newDLQFixture(t, c)
	for listener, credentials := range map[kafka.Listener]string{
		kafka.SASLS: "security.protocol=sasl_ssl\nsasl.mechanism=PLAIN\nsasl.username=alice\nsasl.password=" + kafka.Password(alice),
		kafka.MTLS:  fmt.Sprintf("security.protocol=ssl\nssl.certificate.location=%s\nssl.key.location=%[1]s", c.Certificate(alice)),
	} {
		config := f.file("kafka_client: {properties: " + f.file("bootstrap.servers="+c.At(listener)+"\nssl.ca.location="+c.CAFile()+"\n"+credentials) + "}")
		f.command("dlq inspect -c "+config, 0) // the credentials are good

		// Without a certificate for the clients' connections, the proxy never becomes ready.
		g, err := gateway.Start(f.ctx, gateway.Options{Brokers: 1, Dir: dir(t), Args: []string{"-c", config}, MayBeUnready: true})
		f.must(err)
		defer g.Kill()
		conn, err := attack.Dial(g.Bootstrap(), stranger)
		if errors.Is(err, syscall.ECONNRESET) {
			continue
		}
		f.must(err)
		defer conn.Close()
		if response, err := conn.Ask(&kmsg.MetadataRequest{Version: 12}); err == nil {
			t.Errorf("%s: a client without credentials got %+v, want its connection closed", listener, response)
		}
	}
}

// attackSecondCluster runs the cluster to which dead letters and audit events go, and waits for the upstream's password.
func attackSecondCluster(t *testing.T, c *kafka.Cluster) {
	second := testkit.Broker(t, kfake.EnableSASL(), kfake.Superuser("PLAIN", proxyUser, kafka.Password(proxyUser)))
	var authentications atomic.Int32
	second.ControlKey(kmsg.SASLAuthenticate.Int16(), func(kmsg.Request) (kmsg.Response, error, bool) {
		authentications.Add(1)
		return nil, nil, false
	})
	address := second.ListenAddrs()[0]
	f := newDLQFixture(t, c)
	properties := f.file(fmt.Sprintf("bootstrap.servers=%s\nsecurity.protocol=sasl_plaintext\nsasl.mechanism=PLAIN\nsasl.username=%s\nsasl.password=%s",
		c.Bootstrap(), proxyUser, kafka.Password(proxyUser)))
	config := f.file(fmt.Sprintf("kafka_client: {properties: %s}\naudit: {sinks: [{type: kafka, topic: audit, cluster: {bootstrap: %s}}]}\n"+
		"policies: [{name: dlq, builtin: dlq, config: {cluster: {bootstrap: %[2]s}}}]", properties, address))
	f.proxy = proxy(t, c, gateway.Options{Args: strings.Fields("--audit kafka:audit -c " + config)})
	defer f.proxy.Kill()
	const refused = "kafka_client applies only to"
	f.logged(refused)
	f.command("validate --online -c "+config, 1, refused)
	f.command("dlq inspect -c "+config, 1, refused)
	f.command("status --from kafka://"+address+"/audit -c "+config, 1, refused)
	f.command("run --upstream "+address+" -c "+config, 2, "shares no address")
	if n := authentications.Load(); n != 0 {
		t.Errorf("the second cluster has seen %d authentications, want none", n)
	}

	f.command("dlq inspect --bootstrap-server "+address+" --command-config "+properties, 0)
	if authentications.Load() == 0 {
		t.Error("the second cluster has seen no authentication, want one after --bootstrap-server")
	}
}
