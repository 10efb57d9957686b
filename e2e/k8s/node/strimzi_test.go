//go:build k8s

package node

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ackproxy/ackproxy/e2e/kafka"
	"github.com/ackproxy/ackproxy/e2e/prometheus"
	"github.com/ackproxy/ackproxy/internal/certs/certgen"
	"github.com/ackproxy/ackproxy/internal/testkit"
)

// TestStrimziInPods follows docs/strimzi.md with a CA that expires during the test, and is renewed with the same key.
func TestStrimziInPods(t *testing.T) {
	t.Setenv("KUBERNETES_VERSION", "1.34.3")
	logs := node(t)
	ca := certgen.NewCA("cluster-ca v0")
	c, dir := setup{brokers: 1, sasl: true, ca: ca}.start(t)
	pods := teams{cluster: c, dir: dir}
	script(t, dir, "rm *.properties; kubectl create namespace kafka")
	for _, role := range roles {
		script(t, dir, fmt.Sprintf("kubectl create secret generic ackproxy-%s -n kafka --from-literal password=%s "+
			"--from-literal sasl.jaas.config=unused", role, kafka.Password("ackproxy-"+role)))
	}

	issueCA := func(until time.Time) {
		check(t, os.WriteFile(dir+"/renewed.crt", ca.Renewed(until.AddDate(-1, 0, -1), until).Cert, 0o600))
		script(t, dir, `kubectl create secret generic my-cluster-cluster-ca-cert -n kafka --from-file ca.crt=renewed.crt \
			--from-literal ca.password=unused --dry-run=client -o yaml | kubectl apply -f -`)
		script(t, dir, blockOf(t, "/docs/strimzi.md", "copy() {"))
	}
	expiry := time.Now().Add(8 * time.Minute)
	issueCA(expiry)
	install := blockOf(t, "/docs/strimzi.md", "helm install")
	script(t, dir, strings.ReplaceAll(install, "my-cluster-kafka-bootstrap.kafka", "kafka.example.com"))
	script(t, dir, `sed 's#-rejects, "10"#-outage, /ca/ca.crt#; s/replicas: 2/replicas: 1/' billing.yaml |
		ackproxy inject --values values.yaml -f - | kubectl apply -f -`)
	wantSidecars(t, dir, "ackproxy")

	scrapes := "\n" + strings.Replace(block(t, "job_name"), "role: pod", "role: pod, kubeconfig_file: "+os.Getenv("KUBECONFIG"), 1)
	server, err := prometheus.Start(t.Context(), filepath.Dir(dir), scrapes, "days_left < 7\n        for: 1h", "days_left < 7")
	check(t, err)
	defer server.Close()
	firingFor := func(pod string) bool {
		return slices.ContainsFunc(server.Alerts(), func(a prometheus.Alert) bool {
			return a.To.IsZero() && !a.Page && hasAll(a.Summary, []string{"trusted CA CN=cluster-ca v0", pod})
		})
	}

	rejectAndShow := func(offset int) {
		pods.produce(t, "orders", 1)
		testkit.Within(t, 3*time.Minute, "the dead letter in the web UI's log", func() bool {
			return strings.Contains(script(t, dir, fmt.Sprintf("kubectl ackproxy explain orders/0/%d || true", offset)), "dlq.orders")
		})
		pods.do(t, fmt.Sprint("kubectl ackproxy dlq show --topic dlq.orders --filter offset=", offset), "value-of-orders")
	}
	rejectAndShow(0)
	pods.do(t, "kubectl ackproxy validate --online", "cluster-ca v0 in /secrets/kafka/ca.crt expires on")
	testkit.Within(t, time.Until(expiry), "the alert for the sidecar and the web UI", func() bool {
		return firingFor("default/billing") && firingFor("ackproxy/ackproxy-live")
	})
	t.Logf("the alerts fire %v before the CA expires", time.Until(expiry).Round(time.Second))
	pods.do(t, "grep -rl 'CN=cluster-ca v0 in /secrets/kafka/ca.crt expires' "+logs+"/default_billing*", "/ackproxy/")
	pods.do(t, "kubectl logs -n ackproxy deployment/ackproxy-live", "CN=cluster-ca v0 in /secrets/kafka/ca.crt expires")

	const processes = `kubectl get pods -A -l 'app.kubernetes.io/name != ackproxy-operator' \
		-o 'jsonpath={.items[*].status.initContainerStatuses[*].containerID} {.items[?(@.metadata.namespace=="ackproxy")]..containerID}'`
	before := script(t, dir, processes)
	issueCA(time.Now().AddDate(1, 0, 0))
	testkit.Within(t, 5*time.Minute, "the end of the alerts", func() bool { return !firingFor("") })

	// The restart of the broker makes every connection a new one.
	check(t, kafka.Sleep(t.Context(), time.Until(expiry)))
	check(t, c.Nodes[0].Stop(time.Minute))
	check(t, c.Nodes[0].Restart(t.Context()))
	rejectAndShow(1)
	pods.do(t, "kubectl ackproxy dlq redrive --topic dlq.orders --filter offset=0", " 1 replayed")
	if after := script(t, dir, processes); after != before || strings.Count(before, "containerd://") != 2 {
		t.Errorf("got the containers %q and then %q, want the same sidecar and web UI", before, after)
	}

	pods.do(t, "kubectl delete secret -n ackproxy ackproxy-operator; ! kubectl ackproxy dlq inspect",
		"ackproxy/ackproxy-operator is missing, or has no key password")
}
