//go:build logins

package logins

import (
	"bytes"
	"net"
	"os"
	"os/exec"
	"regexp"
	"strconv"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/ackproxy/ackproxy/e2e/client"
	"github.com/ackproxy/ackproxy/e2e/gateway"
	"github.com/ackproxy/ackproxy/e2e/kafka"
	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// The keys are made up. Signing needs no network.
const (
	applicationKey = "AKIAAPPLICATION00000"
	proxyKey       = "AKIAPROXY00000000000"
)

// awsFile has the lines that AWS documents for MSK.
const awsFile = `security.protocol=SASL_SSL
sasl.mechanism=AWS_MSK_IAM
sasl.jaas.config=software.amazon.msk.auth.iam.IAMLoginModule required;
sasl.client.callback.handler.class=software.amazon.msk.auth.iam.IAMClientCallbackHandler
`

// awsLibrary returns the directory with the jars of aws-msk-iam-auth.
func awsLibrary(t *testing.T) string {
	library, err := kafka.Dependencies(t.Context(), "aws-msk-iam-auth", []byte(read(t, "testdata/pom.xml")))
	check(t, err)
	return library
}

// TestDownloads fetches what TestIAM cannot fetch from its own network.
func TestDownloads(t *testing.T) { awsLibrary(t) }

// requireOnlyLoopback keeps AWS's libraries from reaching AWS or a metadata service.
func requireOnlyLoopback(t *testing.T) {
	if addresses, _ := net.InterfaceAddrs(); len(addresses) > 0 {
		t.Fatal("want a network namespace of its own: run make logins")
	}
	check(t, exec.Command("ip", "link", "set", "lo", "up").Run())
}

// bootMSK starts a broker whose listener SASLS takes IAM's tokens, and ends a session when its token expires.
func bootMSK(t *testing.T) *kafka.Cluster {
	t.Helper()
	jars, err := kafka.Jars(t.Context(), kafka.Versions[0])
	check(t, err)
	classes := t.TempDir()
	check(t, kafka.Run(t.Context(), "javac", "-proc:none", "-cp", jars+"/*", "-d", classes, "testdata/IamValidator.java"))
	c := boot(t, kafka.Options{Nodes: 1, Users: "unused", Patience: time.Minute, Classpath: classes, Properties: `
listener.name.sasls.sasl.enabled.mechanisms=OAUTHBEARER
listener.name.sasls.oauthbearer.sasl.server.callback.handler.class=IamValidator
listener.name.sasls.connections.max.reauth.ms=86400000`})
	check(t, c.Allow(t.Context(),
		kadm.NewACLs().Allow("User:"+applicationKey).AllowHosts().Topics("orders").Groups("billing").Operations(kadm.OpRead).ResourcePatternType(kadm.ACLPatternLiteral),
		kadm.NewACLs().Allow("User:"+proxyKey).AllowHosts().Topics("*").Groups("*").TransactionalIDs("*").Clusters().Operations(kadm.OpAll).ResourcePatternType(kadm.ACLPatternLiteral)))
	return c
}

// expiry returns when the last token expires that the broker has taken so far.
func expiry(t *testing.T, c *kafka.Cluster) (last time.Time) {
	t.Helper()
	for _, login := range regexp.MustCompile(`login of \w+ until (\d+)`).FindAllStringSubmatch(c.Logs(100_000), -1) {
		ms, err := strconv.ParseInt(login[1], 10, 64)
		check(t, err)
		if at := time.UnixMilli(ms); at.After(last) {
			last = at
		}
	}
	if last.IsZero() {
		t.Fatal("the broker has seen no token")
	}
	return last
}

// One consumer and one proxy outlive their first tokens, which last 15 minutes.
func TestIAM(t *testing.T) {
	requireOnlyLoopback(t)
	for name, value := range map[string]string{
		"AWS_ACCESS_KEY_ID": applicationKey, "AWS_SECRET_ACCESS_KEY": "made-up", "AWS_SESSION_TOKEN": "", "AWS_REGION": "eu-west-1",
		"AWS_EC2_METADATA_DISABLED": "true", "AWS_CONFIG_FILE": os.DevNull, "AWS_SHARED_CREDENTIALS_FILE": os.DevNull,
	} {
		t.Setenv(name, value)
	}
	library := awsLibrary(t)
	c := bootMSK(t)
	properties := write(t, awsFile+"bootstrap.servers="+c.At(kafka.SASLS)+"\nssl.truststore.location="+c.CAFile())
	config := "kafka_client: {properties: " + properties + "}\n" +
		"audit: {extra_sink: '{type: kafka, topic: ackproxy.audit, create: {partitions: 1}}'}\n" +
		"policies: [{name: dlq, plugin: {stock: dlq}, timeout: 30s, config: {create: {}}}]\n"
	ownKey := []string{"AWS_ACCESS_KEY_ID=" + proxyKey}
	g := proxy(t, gateway.Options{Upstream: c.At(kafka.SASLS), Brokers: 1, Env: ownKey}, config)
	member := java(t, client.Spec{Bootstrap: g.Bootstrap(),
		Security: client.Security{Properties: write(t, manual(t, "Amazon MSK with IAM", "properties")), Classpath: library + "/*"}})
	defer func() { check(t, member.Stop()) }()

	program, err := gateway.Program()
	check(t, err)
	reader := func(args ...string) []byte {
		cmd := exec.CommandContext(t.Context(), program, append(args, "-c", write(t, config))...)
		cmd.Env, cmd.Stderr = append(os.Environ(), ownKey...), os.Stderr
		out, _ := cmd.Output() // explain fails until the lines have arrived; callers check the text
		return out
	}
	produced := 0
	round := func() {
		check(t, c.Produce(t.Context(), "orders", 1, 100))
		produced += 100
		testkit.Within(t, 3*time.Minute, "the consumer settles all records", func() bool { return member.Settled() == produced })
		rejected := 0
		for _, e := range member.Events() {
			if e.Event == "ack" && e.Type == "reject" {
				rejected++
			}
		}
		testkit.Within(t, time.Minute, "a dead letter in the topic for each Reject", func() bool {
			ends, err := c.Admin().ListEndOffsets(t.Context(), "dlq.orders")
			end, _ := ends.Lookup("dlq.orders", 0)
			return err == nil && rejected > 0 && end.Offset == int64(rejected)
		})
		testkit.Within(t, time.Minute, "the last record in the audit topic", func() bool {
			return bytes.Contains(reader("explain", "orders/0/"+strconv.Itoa(produced-1), "--from", "kafka:ackproxy.audit"), []byte("AWSAccessKeyId:"+applicationKey))
		})
		if out := reader("dlq", "inspect"); !regexp.MustCompile(` ` + strconv.Itoa(rejected) + ` .* complete `).Match(out) {
			t.Fatalf("dlq inspect does not count %d:\n%s", rejected, out)
		}
		t.Logf("%s settled=%d rejected=%d", time.Now().Format(time.TimeOnly), produced, rejected)
	}
	round()
	if !audited(t, g, func(e *event.Event) bool {
		return e.Actor.Principal == "AWSAccessKeyId:"+applicationKey && e.Actor.PrincipalClaim == "X-Amz-Credential"
	}) {
		t.Error("the audit does not name the application's key")
	}
	end := expiry(t, c)
	t.Log("all tokens so far expire by", end.Format(time.TimeOnly))
	check(t, kafka.Sleep(t.Context(), time.Until(end)+time.Second))
	round()

	if out := reader("dlq", "redrive", "--topic", "dlq.orders", "--limit", "1"); !bytes.Contains(out, []byte("Replayed 1 ")) {
		t.Errorf("got the redrive's output %q, want 1 replayed", out)
	}
}
