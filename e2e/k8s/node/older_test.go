//go:build k8s

package node

import (
	"os"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/ackproxy/ackproxy/e2e/kafka"
)

// saslProperties make the listener with TLS require SASL, and its users need ACLs. The tests' own clients may do everything.
const saslProperties = `
listener.security.protocol.map=INTERNAL:PLAINTEXT,CLIENT:PLAINTEXT,CONTROLLER:PLAINTEXT,TLS:SASL_SSL
sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-512
listener.name.tls.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required user_billing="billing-password";
listener.name.tls.scram-sha-512.sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required;
allow.everyone.if.no.acl.found=false
super.users=User:ANONYMOUS;User:billing`

func addUser(t *testing.T, c *kafka.Cluster, user string) {
	t.Helper()
	credential := kadm.UpsertSCRAM{User: user, Mechanism: kadm.ScramSha512, Iterations: 4096, Password: kafka.Password(user)}
	done, err := c.Admin().AlterUserSCRAMs(t.Context(), nil, []kadm.UpsertSCRAM{credential})
	check(t, err)
	check(t, done.Error())
}

// addUsers creates the users of the recipe, with the ACLs of the guide. It writes billing into dir as a chart, a
// manifest and a kustomization.
func addUsers(t *testing.T, c *kafka.Cluster, dir string) {
	t.Helper()
	for _, role := range roles {
		addUser(t, c, "ackproxy-"+role)
	}

	// "ackproxy acls" connects as each user. The mount ends with the test's mount namespace.
	hosts := dir + "/hosts"
	check(t, os.WriteFile(hosts, []byte("127.0.0.1 localhost\n"+nodeIP+" kafka.example.com\n"), 0o644))
	run(t, "", "mount", "--bind", hosts, "/etc/hosts")
	check(t, kafka.InstallTools(t.Context(), dir+"/bin"))
	run(t, "", "bash", "-c", shell+block(t, "ackproxy acls"), "bash", dir) // a JVM for each ACL can outlast the timeout of paste

	run(t, "", "kubectl", "create", "secret", "generic", "billing", "--from-literal", "PASSWORD="+kafka.Password("billing"))
	check(t, os.CopyFS(dir+"/billing", os.DirFS("testdata/billing")))
	run(t, "", "cp", "testdata/billing/templates/billing.yaml", dir)
	check(t, os.WriteFile(dir+"/kustomization.yaml", []byte("resources: [billing.yaml]\n"), 0o600))
}

// TestOlderCluster pastes the recipe on a Kubernetes without admission policies that mutate. The brokers require SASL, and Helm 4 deploys billing.
func TestOlderCluster(t *testing.T) {
	t.Setenv("KUBERNETES_VERSION", "1.34.3")
	node(t)
	c, dir := setup{brokers: 1, sasl: true}.start(t)
	run(t, "", "helm", "install", "billing", dir+"/billing", "--wait")

	if out := paste(t, dir, "helm install inject"); !strings.Contains(out, "adds no sidecar on this cluster") {
		t.Errorf("the notes do not say that the label does nothing:\n%s", out)
	}
	run(t, "", "kubectl", "get", "podmonitor,prometheusrule", "ackproxy-sidecars", "--namespace", "ackproxy")
	paste(t, dir, "helm template billing")
	paste(t, dir, "helm plugin install")
	wantSidecars(t, dir, "ackproxy ackproxy")
	auditsAndKeeps(t, c, dir)
	const gone = "kubectl wait --for delete --timeout 120s deployment/billing" // Helm does not always wait for that
	script(t, dir, "helm uninstall billing --cascade foreground\nhelm plugin uninstall ackproxy\n"+gone)

	t.Run("Helm 3", func(t *testing.T) {
		script(t, dir, "helm() { helm3 \"$@\"; }\n"+block(t, "--post-renderer-args inject"))
		wantSidecars(t, dir, "ackproxy ackproxy")
		script(t, dir, "helm3 uninstall billing --cascade foreground\n"+gone)
	})
	t.Run("Kustomize", func(t *testing.T) {
		paste(t, dir, "kubectl kustomize")
		wantSidecars(t, dir, "ackproxy ackproxy")
		script(t, dir, "kubectl delete -f billing.yaml --cascade=foreground")
	})
	t.Run("manifest", func(t *testing.T) {
		paste(t, dir, "-f billing.yaml")
		wantSidecars(t, dir, "ackproxy ackproxy")
	})
	t.Run("removal", func(t *testing.T) {
		script(t, dir, `kubectl get deployment billing -o json | jq '.spec.template.metadata.labels["ackproxy.io/inject"] = "false" | del(.metadata.resourceVersion)' |
			ackproxy inject -f - | kubectl replace -f -`)
		wantSidecars(t, dir, "")
		check(t, c.Produce(t.Context(), "orders", partitions, 10))
		script(t, dir, `until kubectl logs -l app=billing --tail=-1 | grep -q '"event":"ack"'; do sleep 1; done`)
	})
}

// wantSidecars waits until only the newest pods of billing are left, and compares the names of their sidecars.
func wantSidecars(t *testing.T, dir, want string) {
	t.Helper()
	got := script(t, dir, `kubectl rollout status --timeout 120s deployment/billing >&2
		while kubectl get pods -l app=billing -o yaml | grep -q deletionTimestamp; do sleep 1; done
		kubectl get pods -l app=billing -o 'jsonpath={.items[*].spec.initContainers[*].name}'`)
	if got != want {
		t.Fatalf("the sidecars of billing are %q, want %q", got, want)
	}
}
