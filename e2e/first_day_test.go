package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/e2e/deadletter"
	"github.com/ackproxy/ackproxy/e2e/gateway"
	"github.com/ackproxy/ackproxy/e2e/kafka"
	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/internal/testkit/testenv"
)

var advisesRights = regexp.MustCompile(`(?i)\b(allow|grant) |no permission|AUTHORIZATION_FAILED|assumed|lacks Describe|cannot be seen`)

// newShell returns a function that runs commands in a directory, with ackproxy and Kafka's tools. They must succeed.
func newShell(t *testing.T, home string) func(commands string, want ...string) string {
	program, err := gateway.Program()
	noError(t, err)
	noError(t, os.Symlink(program, filepath.Join(home, "ackproxy")))
	noError(t, kafka.InstallTools(t.Context(), home))

	return func(commands string, want ...string) string {
		t.Helper()
		cmd := exec.CommandContext(t.Context(), "bash", "-ec", "PATH=$PWD:$PATH\n"+commands)
		cmd.Dir = home
		out, err := cmd.CombinedOutput()
		t.Logf("$ %s\n%s", commands, out)
		noError(t, err)
		for _, text := range want {
			if !strings.Contains(string(out), text) {
				t.Errorf("%s: want %q in the output above", commands, text)
			}
		}
		return string(out)
	}
}

// TestFirstDay follows docs/tls.md on brokers with SASL_SSL. Each role has only its printed ACLs, and the users that
// were there before keep their access.
func TestFirstDay(t *testing.T) {
	testenv.BeforeRelease(t, "a JVM for each ACL")
	followFirstDay(t, existingACLs{deniesByDefault: true, protectsOrders: true}, scramLogin)
}

func TestFirstDayOnOpenCluster(t *testing.T) {
	testenv.BeforeRelease(t, "a cluster of its own")
	followFirstDay(t, existingACLs{}, scramLogin)
}

func TestFirstDayOnPartlyOpenCluster(t *testing.T) {
	followFirstDay(t, existingACLs{protectsOrders: true}, scramLogin)
}

type existingACLs struct{ deniesByDefault, protectsOrders bool }

func followFirstDay(t *testing.T, existing existingACLs, login loginFunc) {
	options := secured
	options.Users += ",admin,shop,reader,shop-operator"
	// The comment gives each test a cluster of its own.
	options.Properties = fmt.Sprintf("allow.everyone.if.no.acl.found=%t\n# %s", !existing.deniesByDefault, t.Name())
	c := sharedCluster(t, options)
	f := newDLQFixture(t, c)
	f.ctx = t.Context()
	home := dir(t)
	shell := newShell(t, home)
	trust := f.trustStore("JKS")
	for file, user := range map[string]string{"admin": "admin", "client": "shop", "reader": "reader", "operator": "shop-operator"} {
		text := "bootstrap.servers=" + c.At(kafka.SASLS) + "\nsecurity.protocol=SASL_SSL\n"
		if user == "admin" {
			text += scramLogin(user) // Kafka's own tool reads this file
		} else {
			text += login(user)
		}
		f.must(os.WriteFile(filepath.Join(home, file+".properties"), []byte(text+trust), 0o600))
	}
	allow := func(user string) *kadm.ACLBuilder {
		return kadm.NewACLs().Allow("User:" + user).AllowHosts().ResourcePatternType(kadm.ACLPatternLiteral)
	}
	if existing.protectsOrders {
		f.must(c.Allow(f.ctx, allow(alice).Topics("orders").Operations(kadm.OpRead)))
	}
	if existing.deniesByDefault {
		f.must(c.Allow(f.ctx, allow("admin").Clusters().Operations(kadm.OpAll),
			allow(alice).Groups("billing").Operations(kadm.OpRead),
			allow(bob).Topics("payroll").Groups("salaries").Operations(kadm.OpRead)))
	}
	for _, group := range []string{"billing", "salaries"} {
		f.must(c.ShareGroup(f.ctx, group, map[string]string{"share.record.lock.duration.ms": "60000"}))
	}
	for _, topic := range []string{"orders", "payroll", "dlq.payroll"} {
		f.create(topic)
		f.must(c.Produce(f.ctx, topic, 1, 2))
	}

	page, err := os.ReadFile("../docs/tls.md")
	f.must(err)
	fromPage := func(start string) string {
		command := regexp.MustCompile(`(?m)^` + start + `(.*\\\n)*.*`).Find(page)
		if command == nil {
			t.Fatalf("want a command %q in the guide", start)
		}
		return string(command)
	}
	withoutAdvice := func(command string, want ...string) {
		t.Helper()
		if advice := advisesRights.FindString(shell(command, want...)); advice != "" {
			t.Errorf("%s says %q, want the role's ACLs to be enough", command, advice)
		}
	}

	shell(fromPage("ackproxy init"), "security.protocol=SASL_PLAINTEXT")
	shell(fromPage("ackproxy acls --role proxy"))
	shell(fromPage("ackproxy acls --role operator"))
	shell("ackproxy acls --role reader --principal reader --topic orders --group billing " +
		"--user-config reader.properties --command-config admin.properties >> acls.sh")
	shell(fromPage("bash -e acls.sh") + " > /dev/null")
	withoutAdvice(fromPage("ackproxy validate"))

	const auditTopic = " --audit kafka:ackproxy.audit"
	shell(`sed -E "s#(client.properties|rules.yaml|audit.jsonl)#$PWD/&#" ackproxy.yaml > absolute.yaml`)
	args := strings.Fields("-c " + home + "/absolute.yaml" + auditTopic)
	f.proxy, err = gateway.Start(f.ctx, gateway.Options{Brokers: 1, Dir: dir(t), Args: args})
	f.must(err)
	defer f.proxy.Stop()
	consumer := deadletter.Consumer{Bootstrap: f.proxy.Bootstrap(), Group: "billing", Topic: "orders",
		Opts: []kgo.Opt{as(alice)}, Carrier: deadletter.OnShareAcknowledge}
	_, err = consumer.Settle(f.ctx, 2)
	f.must(err)
	f.read("dlq.orders", 2)
	shell(strings.ReplaceAll(fromPage("ackproxy dlq show"), "ackproxy-trial", "orders"), "orders-0")

	const reader = " --command-config reader.properties --from kafka:ackproxy.audit"
	const operator = " --command-config operator.properties --topic dlq.orders"
	testkit.Within(t, time.Minute, "the dead letter in the audit topic", func() bool {
		return strings.Contains(shell("ackproxy explain orders/0/1"+reader+" || true"), "dlq.orders")
	})
	withoutAdvice("ackproxy validate --online" + reader)
	withoutAdvice("ackproxy report"+reader, "billing")
	withoutAdvice("ackproxy dlq show"+operator, "orders-0")
	withoutAdvice("ackproxy dlq discard --filter offset=0" + operator)
	if existing.deniesByDefault {
		leave := joinShareGroup(t, c, "salaries", "payroll", as(bob))
		out := shell("ackproxy dlq redrive --dry-run"+operator, "a topic on which this user lacks Describe")
		if strings.Contains(out, "Describe on groups") {
			t.Error("beside another team's group, the redrive asks for a right that the operator has")
		}
		leave()
	}
	withoutAdvice("ackproxy dlq redrive"+operator, "Replayed 1 ")
	f.read("orders", 3)
	withoutAdvice("ackproxy validate --online --from kafka:ackproxy.audit --dlq-prefix dlq. --command-config operator.properties")
	if existing.protectsOrders {
		shell("! ackproxy dlq purge --yes"+operator, "lacks Write and Delete")
		shell("ackproxy acls --role operator --purge --principal shop-operator --topic orders --group billing " +
			"--user-config operator.properties --command-config admin.properties | grep Delete | bash -e")
	}
	withoutAdvice("ackproxy dlq purge -c ackproxy.yaml --yes"+operator, "Deleted 2 dead letters")
	withoutAdvice("ACKPROXY_AUDIT_EXTRA_SINK='{type: kafka, topic: ackproxy.audit}' ackproxy validate --online -c ackproxy.yaml")
	if log := f.proxy.Logs(1000); advisesRights.MatchString(log) {
		t.Errorf("want no missing right in the proxy's log, got\n%s", log)
	}

	otherTeam := deadletter.Consumer{Bootstrap: c.Bootstrap(), Group: "salaries", Topic: "payroll",
		Opts: []kgo.Opt{as(bob)}, Carrier: deadletter.OnShareAcknowledge}
	_, err = otherTeam.Settle(f.ctx, 2)
	f.must(err)
	shell("kafka-acls.sh --command-config admin.properties --add --allow-principal User:bob --topic later " +
		"--bootstrap-server " + c.At(kafka.SASLS))

	var denials []string
	if existing.protectsOrders {
		denials = append(denials, "reader.properties --topic orders", "reader.properties --topic dlq.orders")
	}
	if existing.deniesByDefault {
		denials = append(denials, "client.properties --topic payroll", "client.properties --topic dlq.payroll",
			"client.properties --topic ackproxy.audit")
	}
	for _, denied := range denials {
		shell("! ackproxy dlq show --command-config "+denied, "TOPIC_AUTHORIZATION_FAILED")
	}
}

// joinShareGroup adds a member that has an assignment, and never fetches.
func joinShareGroup(t *testing.T, c *kafka.Cluster, group, topic string, user kgo.Opt) (leave func()) {
	member, err := kgo.NewClient(kgo.SeedBrokers(c.Bootstrap()), user)
	noError(t, err)
	t.Cleanup(member.Close)

	heartbeat := kmsg.ShareGroupHeartbeatRequest{GroupID: group, MemberID: "idle", SubscribedTopicNames: []string{topic}}
	testkit.Within(t, time.Minute, "an assignment", func() bool {
		resp, err := heartbeat.RequestWith(t.Context(), member)
		if err != nil || resp.ErrorCode != 0 {
			return false
		}
		heartbeat.MemberEpoch = resp.MemberEpoch
		return resp.Assignment != nil && len(resp.Assignment.TopicPartitions) > 0
	})

	return func() {
		heartbeat.MemberEpoch = -1
		_, err := heartbeat.RequestWith(t.Context(), member)
		noError(t, err)
	}
}

// Clients never get kafka_client's certificate, and the printed conversion gives a file that upstream.tls takes.
func TestBrokersRequireACertificate(t *testing.T) {
	testenv.BeforeRelease(t, "a JVM for each key store")
	c := sharedCluster(t, secured)
	f := newDLQFixture(t, c)
	shell := newShell(t, dir(t))
	properties := f.file("security.protocol=SSL\n" + f.trustStore("JKS") + f.keyStore("PKCS12", "for-store"))
	validate := "ackproxy validate --online --bootstrap-server " + c.At(kafka.MTLS) + " --command-config " + properties

	out := shell("! "+validate, "ackproxy sent none", "ackproxy's own identity")
	shell(regexp.MustCompile(`openssl .*client.pem`).FindString(out) + " -passin pass:for-store")
	shell("ACKPROXY_UPSTREAM_TLS_CERT=client.pem ACKPROXY_UPSTREAM_TLS_KEY=client.pem " + validate)
}
