//go:build logins

package logins

import (
	"context"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/ackproxy/ackproxy/e2e/client"
	"github.com/ackproxy/ackproxy/e2e/gateway"
	"github.com/ackproxy/ackproxy/e2e/kafka"
	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// realm makes clients use TCP, because the reservation of a port holds it for UDP at 127.0.0.1.
const realm = `[libdefaults]
  default_realm = EXAMPLE.COM
  dns_lookup_kdc = false
  dns_lookup_realm = false
  udp_preference_limit = 1
[realms]
  EXAMPLE.COM = {
    kdc = 127.0.0.1:%[1]d
    kdc_listen = 127.0.0.2:%[1]d
    kdc_tcp_listen = 127.0.0.1:%[1]d
    database_name = %[2]s/principals
    key_stash_file = %[2]s/stash
  }
`

// kdc starts a KDC for all programs of the test. It returns the directory with NAME.keytab for each principal.
func kdc(t *testing.T, principals map[string]string) string {
	t.Helper()
	check(t, kafka.Need("krb5kdc", "krb5-kdc"))
	check(t, kafka.Need("kadmin.local", "krb5-admin-server"))
	port, err := testkit.ReservePorts(1)
	check(t, err)
	dir := t.TempDir()
	config := write(t, fmt.Sprintf(realm, port, dir))
	t.Setenv("KRB5_CONFIG", config)
	t.Setenv("KRB5_KDC_PROFILE", config)
	t.Setenv("JAVA_TOOL_OPTIONS", "-Djava.security.krb5.conf="+config)
	check(t, kafka.Run(t.Context(), "kdb5_util", "create", "-s", "-P", "master"))
	for name, principal := range principals {
		check(t, kafka.Run(t.Context(), "kadmin.local", "addprinc", "-randkey", principal))
		check(t, kafka.Run(t.Context(), "kadmin.local", "ktadd", "-k", dir+"/"+name+".keytab", principal))
	}
	server, err := kafka.Start("krb5kdc", []string{"-n"}, kafka.ProcessOptions{Output: os.Stderr})
	check(t, err)
	t.Cleanup(func() { check(t, server.Kill()) })
	return dir
}

func keytabLogin(keytab, principal string) string {
	return fmt.Sprintf(`com.sun.security.auth.module.Krb5LoginModule required useKeyTab=true storeKey=true keyTab="%s" principal="%s";`, keytab, principal)
}

// Each broker has only its own key, so a ticket that reaches another one fails.
func TestKerberos(t *testing.T) {
	const brokers, records = 3, 50
	keys := kdc(t, map[string]string{"alice": "alice", "1": "kafka/kafka1.example.com", "2": "kafka/kafka2.example.com", "3": "kafka/kafka3.example.com"})
	c := boot(t, kafka.Options{Nodes: brokers, Patience: time.Minute, Properties: `
listener.security.protocol.map=INTERNAL:PLAINTEXT,CLIENT:SASL_PLAINTEXT,RELAYED:PLAINTEXT,CONTROLLER:PLAINTEXT
advertised.listeners=INTERNAL://127.0.0.1:{{.Internal}},CLIENT://kafka{{.ID}}.example.com:{{.Client}},RELAYED://127.0.0.1:{{.Relayed}}
sasl.enabled.mechanisms=GSSAPI
sasl.kerberos.service.name=kafka
listener.name.client.gssapi.sasl.jaas.config=` + keytabLogin(keys+"/{{.ID}}.keytab", "kafka/kafka{{.ID}}.example.com")})

	config, hosts := manual(t, "Kerberos", "yaml"), ""
	for _, n := range c.Nodes {
		config = strings.Replace(config, fmt.Sprintf("kafka%d.example.com:9092", n.ID), n.Client(), 1) // DNS does not know the names
		hosts += fmt.Sprintf("%s kafka%d.example.com\n", gateway.Host, n.ID)
	}
	g := proxy(t, gateway.Options{Upstream: c.Bootstrap(), Brokers: brokers}, config)
	properties := write(t, "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=GSSAPI\nsasl.kerberos.service.name=kafka\nsasl.jaas.config="+keytabLogin(keys+"/alice.keytab", "alice"))
	t.Setenv("JAVA_TOOL_OPTIONS", os.Getenv("JAVA_TOOL_OPTIONS")+" -Djdk.net.hosts.file="+write(t, hosts))
	for _, n := range c.Nodes {
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
		defer cancel()
		check(t, c.Produce(ctx, "orders", brokers, records))
		bootstrap := fmt.Sprintf("kafka%d.example.com:%d", n.ID, g.Port+1+int(n.ID))
		member := java(t, client.Spec{Bootstrap: bootstrap, Count: brokers * records, Security: client.Security{Properties: properties}})
		check(t, member.Wait(ctx))
		t.Logf("bootstrap=%s settled=%d", bootstrap, member.Settled())
	}

	for _, n := range c.Nodes {
		testkit.Eventually(t, fmt.Sprint("an audited acknowledgement at broker ", n.ID), func() bool {
			return audited(t, g, func(e *event.Event) bool {
				return e.Actor.PrincipalSource == "sasl:GSSAPI" && *e.Target.BrokerID == n.ID
			})
		})
	}
	if log := g.Logs(1000); strings.Contains(log, "authentication fails") {
		t.Errorf("a warning about a login that works:\n%s", log)
	}
}
