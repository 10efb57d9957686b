package e2e

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"software.sslmate.com/src/go-pkcs12"

	"github.com/ackproxy/ackproxy/e2e/deadletter"
	"github.com/ackproxy/ackproxy/e2e/gateway"
	"github.com/ackproxy/ackproxy/e2e/kafka"
	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/internal/testkit/testenv"
)

// A DLQ whose cluster has the upstream's own address learns the delivery limit, like one without an address.
func TestDeadLettersWithUpstreamAddress(t *testing.T) {
	c := sharedCluster(t, oneBroker)
	releaseAll := func(f *dlqFixture, settings string) {
		const records, limit = 5, 3
		f.start(settings)
		f.must(c.Produce(f.ctx, f.topic, 1, records))
		name := group(f.T, c, "g", map[string]string{"share.delivery.count.limit": fmt.Sprint(limit), "share.record.lock.duration.ms": "60000"})
		f.create(f.topic + "-barrier") // a broker applies changes in order
		release := func(*kgo.Record) kgo.AckStatus { return kgo.AckRelease }
		consumer := deadletter.Consumer{Bootstrap: f.proxy.Bootstrap(), Group: name, Topic: f.topic, Ack: release, Carrier: deadletter.OnShareAcknowledge}
		_, err := consumer.Settle(f.ctx, records*limit)
		f.must(err)
		f.read(f.dlq, records)
	}
	dlqCases(t, c, map[string]func(*dlqFixture){
		"control": func(f *dlqFixture) { releaseAll(f, "") },
		"address": func(f *dlqFixture) { releaseAll(f, "cluster: {bootstrap: ["+c.Bootstrap()+"]}") },
	})
}

// The password has all that a properties file or JAAS treats specially.
const (
	awkwardPassword = `p\w"d ${x};#ä`
	awkwardInJAAS   = `p\\\\w\\"d ${x};#\u00e4`
	scramModule     = "org.apache.kafka.common.security.scram.ScramLoginModule"
)

// addUser adds a SCRAM user with awkwardPassword. It may use all names with the prefix of the test, and ackproxy's own names.
func (f *dlqFixture) addUser() {
	user := kadm.UpsertSCRAM{User: f.topic, Mechanism: kadm.ScramSha256, Iterations: 4096, Password: awkwardPassword}
	done, err := f.cluster.Admin().AlterUserSCRAMs(f.ctx, nil, []kadm.UpsertSCRAM{user})
	f.must(cmp.Or(err, done.Error()))
	allow := func(user string, names kadm.ACLPattern) *kadm.ACLBuilder {
		return kadm.NewACLs().Allow("User:" + user).AllowHosts().ResourcePatternType(names)
	}
	const redrive = "ackproxy-redrive."
	f.must(f.cluster.Allow(f.ctx,
		allow(f.topic, kadm.ACLPatternPrefixed).Topics(f.topic, f.dlq, redrive).Groups(f.topic, redrive).TransactionalIDs(redrive).Operations(kadm.OpAll),
		allow(f.topic, kadm.ACLPatternLiteral).Clusters().Operations(kadm.OpDescribeConfigs),
		allow(alice, kadm.ACLPatternPrefixed).Topics(f.topic).Groups(f.topic).Operations(kadm.OpRead)))
}

func (f *dlqFixture) keytool(args ...string) {
	f.must(kafka.Run(f.ctx, "keytool", append(args, "-noprompt", "-J-XX:TieredStopAtLevel=1")...))
}

// trustStore returns the properties for a new trust store with the cluster's CA.
func (f *dlqFixture) trustStore(kind string, options ...string) string {
	path := filepath.Join(dir(f.T), "truststore")
	f.keytool(append(options, "-importcert", "-file", f.cluster.CAFile(), "-keystore", path, "-storetype", kind, "-storepass", "for-trust")...)
	return fmt.Sprintf("ssl.truststore.type=%s\nssl.truststore.location=%s\nssl.truststore.password=for-trust\n", kind, path)
}

// keyStore returns the properties for a new key store with Alice's certificate. Each edit has arguments for keytool.
func (f *dlqFixture) keyStore(kind, keyPassword string, edits ...string) string {
	pair, err := tls.LoadX509KeyPair(f.cluster.Certificate(alice), f.cluster.Certificate(alice))
	f.must(err)
	source, err := pkcs12.Modern2023.Encode(pair.PrivateKey, pair.Leaf, []*x509.Certificate{f.cluster.CA.Leaf}, "for-store")
	f.must(err)
	path := filepath.Join(dir(f.T), "keystore")
	f.keytool("-importcert", "-alias", "caroot", "-file", f.cluster.CAFile(), "-keystore", path, "-storetype", kind, "-storepass", "for-store")
	f.keytool("-importkeystore", "-srckeystore", f.file(string(source)), "-srcstorepass", "for-store", "-srcalias", "1",
		"-destkeystore", path, "-deststoretype", kind, "-deststorepass", "for-store", "-destkeypass", keyPassword)
	for _, edit := range edits {
		f.keytool(append(strings.Fields(edit), "-keystore", path, "-storepass", "for-store", "-keypass", keyPassword)...)
	}
	return fmt.Sprintf("ssl.keystore.type=%s\nssl.keystore.location=%s\nssl.keystore.password=for-store\nssl.key.password=%s\n", kind, path, keyPassword)
}

// scramProperties returns the usual file of a Java client, for the user of addUser.
func (f *dlqFixture) scramProperties() string {
	return fmt.Sprintf("# a comment\nbootstrap.servers=%s\nsecurity.protocol=SASL_SSL\nsasl.mechanism=SCRAM-SHA-256\n"+
		"sasl.jaas.config=%s required \\\n  username=\"%s\" \\\n  password=\"%s\";\nsession.timeout.ms=45000\n%s",
		f.cluster.At(kafka.SASLS), scramModule, f.topic, awkwardInJAAS, f.trustStore("JKS"))
}

// On a cluster with SASL_SSL, SCRAM and ACLs, one properties file serves the proxy, a stock plugin and all commands.
func TestOneSetOfCredentials(t *testing.T) { useOneSetOfCredentials(t, (*dlqFixture).scramProperties) }

func useOneSetOfCredentials(t *testing.T, propertiesOf func(*dlqFixture) string) {
	c := sharedCluster(t, secured)
	f := newDLQFixture(t, c)
	f.addUser()
	name := group(t, c, "g", map[string]string{"share.record.lock.duration.ms": "60000"})
	f.create(f.topic)
	f.produce(kgo.StringRecord("order-4711"))
	properties := f.file(propertiesOf(f))
	auditTopic := f.topic + ".audit"
	f.config = f.file("audit: {sinks: [{type: kafka, topic: " + auditTopic + ", create: {partitions: 1}}]}\n" +
		"policies: [{name: dlq, plugin: {stock: dlq}, timeout: 30s, config: {create: {}, budget: 15s}}]")
	flag := " --command-config " + properties
	f.command("validate --online -c "+f.config+flag, 0, "authenticated", "group settings not checked")

	var err error
	f.proxy, err = gateway.Start(f.ctx, gateway.Options{Brokers: 1, Dir: dir(t), Args: strings.Fields("-c " + f.config + flag + " --audit kafka:" + auditTopic)})
	f.must(err)
	defer f.proxy.Stop()
	consumer := deadletter.Consumer{Bootstrap: f.proxy.Bootstrap(), Group: name, Topic: f.topic, Opts: []kgo.Opt{as(alice)}, Carrier: deadletter.OnShareAcknowledge}
	_, err = consumer.Settle(f.ctx, 1)
	f.must(err)
	f.read(f.dlq, 1)
	testkit.Within(t, time.Minute, "the Reject in the audit topic", func() bool {
		events, _ := deadletter.Read(f.ctx, c.Client().OptValue(kgo.SeedBrokers).([]string)[0], auditTopic)
		return slices.ContainsFunc(events, func(r *kgo.Record) bool { return strings.Contains(string(r.Value), `"share.ack"`) })
	})

	from := " --from kafka:" + auditTopic + flag
	f.command("status"+from, 0, "running")
	f.command("explain "+f.topic+" --contains 4711"+from, 0, "User:alice", f.dlq, "--command-config")
	if out := f.command("report"+from, 0, name); strings.Contains(out, "set the brokers and the credentials") {
		t.Errorf("want report to reach the brokers:\n%s", out)
	}
	f.command("dlq redrive --topic "+f.dlq+flag, 0, "Replayed 1 ")
	f.read(f.topic, 2)
	if log := f.proxy.Logs(1000); regexp.MustCompile(`\$\{x}|for-trust|s3cret|assumed`).MatchString(log) {
		t.Errorf("want neither a secret nor an assumed limit in the log:\n%s", log)
	}

	onlyTLS := " --command-config " + f.file("security.protocol=SSL\nssl.ca.location="+c.CAFile())
	f.command("dlq inspect --bootstrap-server "+c.At(kafka.SASLS), 1, "requires TLS", "--command-config")
	f.command("dlq inspect --bootstrap-server SSL://"+c.At(kafka.SASLS), 1, "not trusted", "trust store")
	f.command("dlq inspect --bootstrap-server "+c.At(kafka.SASLS)+onlyTLS, 1, "requires SASL", "SCRAM-SHA-256")
	f.command("dlq inspect --bootstrap-server "+c.At(kafka.TLS)+flag, 1, "does not use SASL")
}

// Each Java file works with ackproxy and with Kafka's own tool.
func TestPropertiesFiles(t *testing.T) {
	testenv.BeforeRelease(t, "a JVM for each properties file")
	c := sharedCluster(t, secured)
	f := newDLQFixture(t, c)
	f.addUser()
	pair := c.CA.Client(alice)
	inline := func(pem []byte) string {
		return strings.ReplaceAll(strings.TrimSpace(string(pem)), "\n", " \\\n  ") + "\n"
	}
	pemTrust := "ssl.truststore.type=PEM\nssl.truststore.location=" + c.CAFile() + "\n"
	const (
		mutual      = "security.protocol=SSL\n"
		otherKey    = "-genkeypair -alias 0 -keyalg EC -dname CN=other"
		secretKey   = "-genseckey -alias secret -keyalg AES -keysize 128"
		noMAC       = "-J-Dkeystore.pkcs12.macAlgorithm=NONE"
		unencrypted = "-J-Dkeystore.pkcs12.certProtectionAlgorithm=NONE"
	)
	for _, sample := range []struct {
		name     string
		listener kafka.Listener
		text     string
	}{
		{"Java, SCRAM and JKS", kafka.SASLS, f.scramProperties()},
		{"Java, PLAIN and PEM", kafka.SASLS, pemTrust + "security.protocol: SASL_SSL\r\nsasl.mechanism = PLAIN \r\n" +
			"sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required \\\r\n username='alice' password=alice-password;\r\n"},
		{"Java, mTLS and JKS", kafka.MTLS, mutual + pemTrust + f.keyStore("JKS", "for-key")},
		{"Java, mTLS and PKCS #12", kafka.MTLS, mutual + f.trustStore("PKCS12") + f.keyStore("PKCS12", "for-store")},
		{"Java, two keys in JKS, and JCEKS", kafka.MTLS, mutual + f.trustStore("JCEKS") + f.keyStore("JKS", "for-key", otherKey)},
		{"Java, three keys in PKCS #12, and cacerts of JDK 18", kafka.MTLS,
			mutual + f.trustStore("PKCS12", noMAC, unencrypted) + f.keyStore("PKCS12", "for-store", otherKey, secretKey)},
		{"Java, no key, no MAC, and no host name check", kafka.SASLS, f.scramProperties() + f.trustStore("PKCS12", noMAC) +
			strings.ReplaceAll(f.trustStore("JKS"), "ssl.truststore", "ssl.keystore") + "ssl.endpoint.identification.algorithm="},
		{"Java, mTLS and PEM", kafka.MTLS, mutual + pemTrust + "ssl.keystore.type=PEM\nssl.keystore.location=" + c.Certificate(alice)},
		{"Java, inline PEM", kafka.MTLS, mutual + "ssl.truststore.type=PEM\nssl.keystore.type=PEM\nssl.truststore.certificates=" + inline(c.CA.Cert) +
			"ssl.keystore.certificate.chain=" + inline(pair.Cert) + "ssl.keystore.key=" + inline(pair.Key)},
		{"librdkafka, SCRAM", kafka.SASLS, "security.protocol=sasl_ssl\nsasl.mechanisms=SCRAM-SHA-256\nssl.ca.location=" + c.CAFile() +
			"\nsasl.username=" + f.topic + "\nsasl.password=" + awkwardPassword},
		{"librdkafka, mTLS", kafka.MTLS, "security.protocol=ssl\nssl.ca.location=" + c.CAFile() +
			"\nssl.certificate.location=" + f.file(string(pair.Cert)) + "\nssl.key.location=" + f.file(string(pair.Key))},
	} {
		t.Run(sample.name, func(t *testing.T) {
			flags := "--bootstrap-server " + c.At(sample.listener) + " --command-config " + f.file(sample.text)
			newDLQFixture(t, c).command("dlq inspect "+flags, 0)
			if !strings.HasPrefix(sample.name, "Java") {
				return
			}
			tool, err := kafka.ShareGroupsTool(t.Context(), strings.Fields("--list --timeout 60000 "+flags)...)
			noError(t, err)
			if out, err := tool.CombinedOutput(); err != nil || strings.Contains(string(out), "Exception") {
				t.Errorf("Kafka's tool: %v, want it to list the groups:\n%s", err, out)
			}
		})
	}
}
