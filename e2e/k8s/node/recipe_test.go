//go:build k8s

package node

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/e2e/client"
	"github.com/ackproxy/ackproxy/e2e/kafka"
	"github.com/ackproxy/ackproxy/internal/certs/certgen"
	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

const partitions = 2

// spoolsWhileDenied lets a test fill the spool of a pod with an ACL. By default, the group would pause instead.
const spoolsWhileDenied = "on_failure: [spool, release, forward]"

// billing is what a user has before the recipe: a consumer that uses TLS itself, and rejects a tenth of the records.
const billing = `
apiVersion: apps/v1
kind: Deployment
metadata: {name: billing}
spec:
  replicas: 2
  selector: {matchLabels: {app: billing}}
  template:
    metadata: {labels: {app: billing}}
    spec:
      securityContext: {runAsUser: 1000}
      containers:
        - name: consumer
          image: registry.example.com/client:1
          args: [-bootstrap, $(KAFKA_BOOTSTRAP_SERVERS), -protocol, $(KAFKA_SECURITY_PROTOCOL), -ca, /ca/ca.crt,
                 -topic, orders, -group, billing, -mode, explicit-sync, -rejects, "10"]
          env: [{name: KAFKA_BOOTSTRAP_SERVERS, value: "kafka.example.com:9093"}, {name: KAFKA_SECURITY_PROTOCOL, value: SSL}]
          volumeMounts: [{name: ca, mountPath: /ca}]
      volumes: [{name: ca, configMap: {name: billing-ca}}]
`

// setup is what a user has before the recipe.
type setup struct {
	brokers int
	sasl    bool        // billing is then a chart, which is not installed yet
	ca      *certgen.CA // signs the brokers' certificate; nil means a new one
}

// beforeRecipe starts a real broker with TLS at kafka.example.com:9093 and without at port 9092 of the node, and billing. It returns a directory like a
// checkout, with ca.crt.
func beforeRecipe(t *testing.T) (c *kafka.Cluster, dir string) {
	t.Helper()
	return setup{brokers: 1}.start(t)
}

// start is beforeRecipe for any setup. Further brokers have the ports 9192 and 9193, 9292 and 9293.
func (s setup) start(t *testing.T) (c *kafka.Cluster, dir string) {
	t.Helper()
	dir = t.TempDir()
	ca := cmp.Or(s.ca, certgen.NewCA("test"))
	pair := ca.Server([]string{"kafka.example.com"})
	check(t, os.WriteFile(dir+"/ca.crt", ca.Cert, 0o600))
	check(t, os.WriteFile(dir+"/broker.pem", append(pair.Key, pair.Cert...), 0o600))
	for _, name := range []string{"helm", "examples", "deploy"} {
		target, err := filepath.Abs(filepath.Join(root, name))
		check(t, err)
		check(t, os.Symlink(target, filepath.Join(dir, name)))
	}
	t.Setenv("HELM_DATA_HOME", t.TempDir())
	t.Setenv("PATH", dir+"/bin:"+os.Getenv("PATH"))
	run(t, "", "env", "CGO_ENABLED=0", "go", "build", "-trimpath", "-ldflags", "-s -w", "-o", dir+"/bin/", root+"/cmd/ackproxy")
	check(t, os.Symlink("ackproxy", dir+"/bin/kubectl-ackproxy"))
	s.writeProperties(t, dir)
	check(t, os.Symlink(strings.TrimSpace(run(t, "", root+"/.ci/tool", "-n", "helm")), dir+"/bin/helm3"))

	properties := brokerProperties(dir)
	if s.sasl {
		properties += saslProperties
	}
	c, err := kafka.Boot(t.Context(), kafka.Options{Version: kafka.Versions[0], Nodes: s.brokers, Cold: true, Patience: 30 * time.Second, Properties: properties})
	check(t, err)
	t.Cleanup(func() { c.Close() })
	_, err = c.CreateTopic(t.Context(), "orders", partitions)
	check(t, err)
	check(t, c.ShareGroup(t.Context(), "billing", nil))
	run(t, "", "kubectl", "create", "configmap", "billing-ca", "--from-file", dir+"/ca.crt")
	if s.sasl {
		addUsers(t, c, dir)
		return c, dir
	}
	check(t, os.WriteFile(dir+"/billing.yaml", []byte(billing), 0o600))
	run(t, billing, "kubectl", "apply", "-f", "-")
	run(t, "", "kubectl", "rollout", "status", "--timeout", "120s", "deployment/billing")
	return c, dir
}

// brokerProperties has the listeners of beforeRecipe. dir has the certificate.
func brokerProperties(dir string) string {
	const port = "9{{if eq .ID 1}}0{{else if eq .ID 2}}1{{else}}2{{end}}9"
	return `
listeners=INTERNAL://127.0.0.1:{{.Internal}},CLIENT://` + nodeIP + `:` + port + `2,CONTROLLER://127.0.0.1:{{.Controller}},TLS://` + nodeIP + `:` + port + `3
advertised.listeners=INTERNAL://127.0.0.1:{{.Internal}},CLIENT://` + nodeIP + `:` + port + `2,TLS://kafka.example.com:` + port + `3
authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
allow.everyone.if.no.acl.found=true
ssl.keystore.type=PEM
ssl.keystore.location=` + dir + "/broker.pem"
}

var roles = []string{"proxy", "reader", "operator"}

// writeProperties writes ROLE.properties. The administrator uses the port without authentication.
func (s setup) writeProperties(t *testing.T, dir string) {
	check(t, os.WriteFile(dir+"/admin.properties", []byte("bootstrap.servers="+nodeIP+":9092\n"), 0o600))
	for _, role := range roles {
		text := "ssl.truststore.type=PEM\nssl.truststore.location=ca.crt\n"
		if s.sasl || role != "proxy" { // some tests give their pods other brokers
			text += "bootstrap.servers=kafka.example.com:9093\n"
		}
		if user := "ackproxy-" + role; s.sasl {
			text += fmt.Sprintf("security.protocol=SASL_SSL\nsasl.mechanism=SCRAM-SHA-512\nsasl.jaas.config="+
				"org.apache.kafka.common.security.scram.ScramLoginModule required username=%q password=%q;\n", user, kafka.Password(user))
		} else {
			text += "security.protocol=SSL\n"
		}
		check(t, os.WriteFile(dir+"/"+role+".properties", []byte(text), 0o600))
	}
}

// shell begins each pasted block. A port is not forwarded, and tail gets no Ctrl-C, so it ends after some seconds.
const shell = `set -e
cd "$1"
IMAGE=registry.example.com/ackproxy
kubectl() {
  case "$*" in
  port-forward*) ;;
  *--until*) command kubectl "$@" ;;
  ackproxy*' tail'*) timeout 5 kubectl "$@" || [ $? = 124 ] ;;
  *) command kubectl "$@" ;;
  esac
}
`

// block returns the first block of docs/kubernetes.md that has a text.
func block(t *testing.T, text string) string {
	t.Helper()
	return blockOf(t, "/docs/kubernetes.md", text)
}

func blockOf(t *testing.T, path, text string) string {
	t.Helper()
	page, err := os.ReadFile(root + path)
	check(t, err)
	for _, block := range regexp.MustCompile("(?ms)^```(?:sh|yaml)\n(.*?)^```$").FindAllStringSubmatch(string(page), -1) {
		if strings.Contains(block[1], text) {
			return block[1]
		}
	}
	t.Fatalf("the page has no block with %q", text)
	return ""
}

// paste runs that block, and returns what it prints.
func paste(t *testing.T, dir, text string) string {
	t.Helper()
	return script(t, dir, block(t, text))
}

func script(t *testing.T, dir, commands string) string {
	t.Helper()
	return run(t, "", "timeout", "5m", "bash", "-c", shell+commands, "bash", dir)
}

// records has the type of the last acknowledgement by PARTITION/OFFSET.
type records map[string]string

// settled returns what the consumers say that they have done.
func settled(t *testing.T) records {
	all := records{}
	for line := range strings.Lines(run(t, "", "kubectl", "logs", "-l", "app=billing", "-c", "consumer", "--tail=-1")) {
		var e client.Event
		if json.Unmarshal([]byte(line), &e) == nil && e.Event == "ack" && e.Type != "release" {
			all[fmt.Sprint(e.Partition, "/", e.Offset)] = e.Type
		}
	}
	return all
}

// consume reads a topic from its start until done returns true.
func consume(t *testing.T, c *kafka.Cluster, topic string, done func(*kgo.Record) bool) {
	t.Helper()
	reader, err := c.NewClient(kgo.ConsumeTopics(topic))
	check(t, err)
	defer reader.Close()
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	for !slices.ContainsFunc(reader.PollFetches(ctx).Records(), done) {
		if ctx.Err() != nil {
			t.Fatalf("%s lacks records", topic)
		}
	}
}

// wrongValues: an upgrade with which sidecars would not work fails with the reason, and leaves the injection as it was.
func wrongValues(t *testing.T) {
	policy := func() string {
		return run(t, "", "kubectl", "get", "mutatingadmissionpolicy", "ackproxy-inject", "-o", "jsonpath={.spec}")
	}
	before := policy()
	for value, want := range map[string]string{
		`settings.drain\.timout=5s`:                        "settings.drain.timout: unknown setting",
		"audit.create.retention=7days":                     "7days",
		"deadLetters.config.topic=dead.{topic}":            "allowed_prefix",
		"audit.cluster.bootstrap={kafka.example.com:9094}": "kafka.example.com:9094: not reachable",
		"live.cluster.bootstrap={kafka.example.com:9094}":  "kafka.example.com:9094: not reachable",
	} {
		out, err := exec.Command("helm", "upgrade", "inject", chart, "--namespace", "ackproxy", "--reset-then-reuse-values", "--set", value).CombinedOutput()
		if err == nil || !strings.Contains(string(out), want) || policy() != before {
			t.Errorf("%s: %v, want %q and the same policy\n%s", value, err, want, out)
		}
	}
}

// recipe pastes the recipe of the manual. Then every record must be in the audit topic, and every rejected one in the
// dead-letter topic, although that topic is away for a while.
func recipe(t *testing.T) {
	c, dir := beforeRecipe(t)
	const missing = "deploy/kubernetes/without-sidecar.sh"
	run(t, "", "kubectl", "run", "early", "--image", "localhost/pause:1", "--labels", "ackproxy.io/inject=true")
	run(t, "", "kubectl", "run", "misspelled", "--image", "localhost/pause:1", "--labels", "ackproxy.io/inject=True")
	t.Cleanup(func() {
		run(t, "", "kubectl", "delete", "deployment/billing", "pod/early", "pod/misspelled", "secret/ackproxy-proxy", "configmap/ackproxy-rules", "--cascade=foreground", "--timeout", "120s")
		run(t, "", "helm", "uninstall", "inject", "--namespace", "ackproxy", "--wait", "--cascade", "foreground")
	})
	paste(t, dir, "helm install inject")
	paste(t, dir, "until kubectl run probe")
	run(t, "", "kubectl", "wait", "--for", "delete", "--timeout", "120s", "pod", "-l", "app=billing,!ackproxy.io/inject")
	if got := paste(t, dir, missing); got != "default/early\ndefault/misspelled\n" {
		t.Errorf("pods without their sidecar: %q", got)
	}
	run(t, "", "kubectl", "get", "podmonitor,prometheusrule", "ackproxy-sidecars", "--namespace", "ackproxy")
	wrongValues(t)
	auditsAndKeeps(t, c, dir)
}

// auditsAndKeeps gives billing work, while the dead-letter topic is denied for a time, and runs the manual's commands for the result.
func auditsAndKeeps(t *testing.T, c *kafka.Cluster, dir string) {
	total := 0
	produce := func() {
		check(t, c.Produce(t.Context(), "orders", partitions, 200))
		total += partitions * 200
	}
	work := func() {
		produce()
		testkit.Within(t, 3*time.Minute, "billing settles all records", func() bool {
			lag, err := c.ShareLag(t.Context(), "billing", "orders", partitions)
			return err == nil && lag == 0 && len(settled(t)) == total
		})
	}
	letters := func() (n int64) {
		ends, err := c.Admin().ListEndOffsets(t.Context(), "dlq.orders")
		check(t, err)
		ends.Each(func(o kadm.ListedOffset) { n += o.Offset })
		return n
	}
	work()
	denial := kadm.NewACLs().Deny("User:*").DenyHosts().Topics("dlq.orders").Operations(kadm.OpWrite).ResourcePatternType(kadm.ACLPatternLiteral)
	check(t, c.Allow(t.Context(), kadm.NewACLs().Allow("User:*").AllowHosts().Topics("dlq.orders").Operations(kadm.OpAll).ResourcePatternType(kadm.ACLPatternLiteral), denial))
	before := letters()
	produce()
	testkit.Within(t, 3*time.Minute, "a pause of billing, because the spool of a pod is no place for a denied dead letter", func() bool {
		return strings.Contains(script(t, dir, "kubectl ackproxy status"), "TOPIC_AUTHORIZATION_FAILED")
	})
	if during := letters(); before == 0 || during != before {
		t.Errorf("%d dead letters before the outage, and %d at its end", before, during)
	}
	out := script(t, dir, strings.Replace(block(t, "beside.sh"), "--online", "--online || echo exit status $?", 1))
	t.Log(out)
	if !regexp.MustCompile(`problem: .*dlq\.orders(?s:.*)exit status 1`).MatchString(out) {
		t.Error("validate beside the sidecar does not name the topic that it may not write")
	}
	_, err := c.Admin().DeleteACLs(t.Context(), denial)
	check(t, err)
	work()

	want := settled(t)
	audit := records{}
	consume(t, c, "ackproxy.audit", func(r *kgo.Record) bool {
		if e, err := event.Parse(r.Value); err == nil && e.Type == "share.ack" && e.Verdict.State == "accepted" {
			for _, asked := range e.Ack.Asked {
				for offset := asked.First; offset <= asked.Last && asked.Type != "release"; offset++ {
					audit[fmt.Sprint(e.Target.Partition, "/", offset)] = asked.Type
				}
			}
		}
		return maps.Equal(audit, want)
	})
	maps.DeleteFunc(want, func(_, how string) bool { return how != "reject" })
	kept := records{}
	consume(t, c, "dlq.orders", func(r *kgo.Record) bool {
		header := map[string]string{}
		for _, h := range r.Headers {
			header[h.Key] = string(h.Value)
		}
		if strings.HasPrefix(string(r.Value), "orders-") {
			kept[header["__dlq.errors.partition"]+"/"+header["__dlq.errors.offset"]] = "reject"
		}
		return maps.Equal(kept, want)
	})
	t.Logf("produced=%d audited=%d rejected=%d kept=%d dead_letters=%d before_the_outage=%d", total, len(audit), len(want), len(kept), letters(), before)

	// The audit line for a dead letter that leaves the spool follows the dead letter.
	testkit.Within(t, time.Minute, "the audit log says that the spools have passed on their dead letters", func() bool {
		out = paste(t, dir, "kubectl ackproxy report")
		return !strings.Contains(out, "spooled lists them")
	})
	t.Log(out)
	if !strings.Contains(out, "kafka.example.com:9093: ok\naudit topic ackproxy.audit: ok\ndead-letter topic dlq.orders: ok\n") {
		t.Error("validate does not check what the page reads")
	}
	if !regexp.MustCompile(`Accounting +OK`).MatchString(out) ||
		!regexp.MustCompile(fmt.Sprintf(`dlq\.orders +\S+ +\S+ +\S+ +%d .* complete `, len(want))).MatchString(out) {
		t.Error("report or dlq inspect does not tell the result")
	}
	if restarts := run(t, "", "kubectl", "get", "pod", "-l", "app=billing", "-o", "jsonpath={..initContainerStatuses[0].restartCount}"); restarts != "0 0" {
		t.Errorf("restarts of the sidecars: %s", restarts)
	}
}
