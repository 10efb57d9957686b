//go:build k8s

package node

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/e2e/deadletter"
	"github.com/ackproxy/ackproxy/e2e/kafka"
	"github.com/ackproxy/ackproxy/e2e/keycloak"
	"github.com/ackproxy/ackproxy/internal/certs/certgen"
	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// TestOAuthInPods follows docs/oauth.md: a sidecar gets its access tokens from a real Keycloak, for a token that the
// kubelet has projected. Its principal has only the ACLs of the guide.
func TestOAuthInPods(t *testing.T) {
	const apiServer = "https://127.0.0.1:6500"
	t.Setenv("KUBERNETES_VERSION", "1.34.3")
	t.Setenv("CLUSTER_APISERVER_FLAGS",
		"--service-account-issuer "+apiServer+" --service-account-jwks-uri "+apiServer+"/openid/v1/jwks")
	node(t)

	provider, err := keycloak.Start(t.Context(), keycloak.Options{
		Dir:           t.TempDir(),
		Host:          nodeIP,
		IssuerCA:      filepath.Join(filepath.Dir(os.Getenv("KUBECONFIG")), "tls", "apiserver.crt"),
		TokenLifetime: time.Minute,
	})
	check(t, err)
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(provider.Logs(20))
		}
		check(t, provider.Stop())
	})
	c, dir := beforeOAuthGuide(t, provider)

	// follow pastes a block of the guide after some commands.
	follow := func(before, text string) string {
		commands := strings.ReplaceAll(blockOf(t, "/docs/oauth.md", text), "https://keycloak.example.com", provider.URL)
		return script(t, dir, before+"\n"+commands)
	}
	follow("", "issuer-discovery")
	follow(fmt.Sprintf(`kcadm.sh() { %q/kcadm.sh "$@" --config kcadm.config; }
		kcadm.sh config credentials --server %s --realm master --user %s --password %s`,
		provider.Bin(), provider.URL, keycloak.AdminUser, keycloak.AdminPassword), "kcadm.sh create")
	follow("", "cat > proxy.properties")
	out := follow("", "kubectl create token")
	subject := regexp.MustCompile(`OAuth token for kafka_client: sub "(.+)"`).FindStringSubmatch(out)
	if subject == nil {
		t.Fatalf("validate does not print the token's sub:\n%s", out)
	}
	follow("SUB="+subject[1], "ackproxy acls")
	follow("", "ackproxy inject --values")
	wantSidecars(t, dir, "ackproxy ackproxy")

	mounters := run(t, "", "sh", "-c", `kubectl get pods -l app=billing -o json | jq -r '.items[0].spec |
		.initContainers[], .containers[] | select(any(.volumeMounts[]; .name == "ackproxy-identity")) | .name'`)
	if mounters != "ackproxy\n" {
		t.Errorf("the token is mounted by %q, want only the sidecar", mounters)
	}
	wantRejectsStored(t, c)
}

// beforeOAuthGuide starts a broker that takes Keycloak's tokens, and the password of billing. It returns a directory
// with the files that the guide's reader has.
func beforeOAuthGuide(t *testing.T, provider *keycloak.Server) (c *kafka.Cluster, dir string) {
	dir = t.TempDir()
	ca := certgen.NewCA("test")
	pair := ca.Server([]string{"kafka.example.com"})
	manifest, err := os.ReadFile("testdata/billing/templates/billing.yaml")
	check(t, err)
	for name, text := range map[string]string{
		"ca.crt":           string(ca.Cert),
		"broker.pem":       string(pair.Key) + string(pair.Cert),
		"hosts":            "127.0.0.1 localhost\n" + nodeIP + " kafka.example.com\n",
		"admin.properties": "bootstrap.servers=" + nodeIP + ":9092\n",
		"billing.yaml": strings.Replace(string(manifest), "      containers:",
			"      serviceAccountName: billing\n      containers:", 1),
	} {
		check(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o644))
	}

	run(t, "", "mount", "--bind", dir+"/hosts", "/etc/hosts") // ends with the test's mount namespace
	t.Setenv("PATH", dir+"/bin:"+os.Getenv("PATH"))
	run(t, "", "env", "CGO_ENABLED=0", "go", "build", "-trimpath", "-ldflags", "-s -w", "-o", dir+"/bin/", root+"/cmd/ackproxy")
	check(t, kafka.InstallTools(t.Context(), dir+"/bin"))
	script(t, dir, "kubectl create serviceaccount billing\nkubectl create configmap billing-ca --from-file ca.crt\n"+
		"kubectl create secret generic billing --from-literal PASSWORD="+kafka.Password("billing"))

	options := kafka.Options{Version: kafka.Versions[0], Nodes: 1, Cold: true, Patience: 30 * time.Second,
		Properties: brokerProperties(dir) + saslProperties + "\nsasl.enabled.mechanisms=PLAIN,OAUTHBEARER"}
	c, err = kafka.Boot(t.Context(), provider.WithOAuthListener(options, "tls"))
	check(t, err)
	t.Cleanup(func() { check(t, c.Close()) })
	_, err = c.CreateTopic(t.Context(), "orders", partitions)
	check(t, err)
	check(t, c.ShareGroup(t.Context(), "billing", nil))
	return c, dir
}

// wantRejectsStored gives billing work. Each Reject must then have a dead letter and an audit event.
func wantRejectsStored(t *testing.T, c *kafka.Cluster) {
	const perPartition = 100
	check(t, c.Produce(t.Context(), "orders", partitions, perPartition))
	testkit.Within(t, 3*time.Minute, "billing settles all records", func() bool {
		return len(settled(t)) == partitions*perPartition
	})

	lacksLetter, lacksEvent := map[string]bool{}, map[string]bool{}
	for record, how := range settled(t) {
		if how == "reject" {
			lacksLetter[record], lacksEvent[record] = true, true
		}
	}
	rejected := len(lacksLetter)
	if rejected == 0 {
		t.Fatal("billing has rejected nothing")
	}

	consume(t, c, "dlq.orders", func(r *kgo.Record) bool {
		partition, _ := deadletter.Header(r, "__dlq.errors.partition")
		offset, _ := deadletter.Header(r, "__dlq.errors.offset")
		delete(lacksLetter, partition+"/"+offset)
		return len(lacksLetter) == 0
	})
	consume(t, c, "ackproxy.audit", func(r *kgo.Record) bool {
		if e, err := event.Parse(r.Value); err == nil && e.Type == "share.ack" {
			for _, asked := range e.Ack.Asked {
				for offset := asked.First; offset <= asked.Last && asked.Type == "reject"; offset++ {
					delete(lacksEvent, fmt.Sprint(e.Target.Partition, "/", offset))
				}
			}
		}
		return len(lacksEvent) == 0
	})
	t.Logf("each of %d Rejects has its dead letter and its audit event", rejected)
}

// TestKeycloakDownload fetches Keycloak, which TestOAuthInPods cannot do from its own network.
func TestKeycloakDownload(t *testing.T) {
	_, err := keycloak.Install(t.Context())
	check(t, err)
}
