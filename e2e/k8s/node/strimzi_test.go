//go:build k8s

package node

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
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
// Then its key is replaced.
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

	// publish writes Strimzi's two Secrets, and repeats the guide's copies. The newest CA comes first.
	clientsCA := certgen.NewCA("clients-ca v0")
	publish := func(clusterCAs ...[]byte) {
		check(t, os.WriteFile(dir+"/newest.crt", clusterCAs[0], 0o600))
		check(t, os.WriteFile(dir+"/cluster-ca.crt", slices.Concat(clusterCAs...), 0o600))
		check(t, os.WriteFile(dir+"/clients-ca.crt", clientsCA.Cert, 0o600))
		script(t, dir, `put() { kubectl create secret generic -n kafka "$@" --dry-run=client -o yaml | kubectl apply -f -; }
			put my-cluster-cluster-ca-cert --from-file ca.crt=newest.crt --from-literal ca.password=unused
			put my-cluster-trustbundle --from-file cluster-ca.crt --from-file clients-ca.crt`)
		script(t, dir, blockOf(t, "/docs/strimzi.md", "copy() {"))
	}
	validUntil := func(until time.Time) []byte { return ca.Renewed(until.AddDate(-1, 0, -1), until).Cert }

	publish(ca.Cert)
	wantCopiesReplaceOnlyTheirKeys(t, dir)

	expiry := time.Now().Add(8 * time.Minute)
	publish(validUntil(expiry))
	install := blockOf(t, "/docs/strimzi.md", "helm install")
	script(t, dir, strings.ReplaceAll(install, "my-cluster-kafka-bootstrap.kafka", "kafka.example.com"))
	script(t, dir, `sed 's#-rejects, "10"#-outage, /ca/ca.crt#; s/replicas: 2/replicas: 1/' billing.yaml |
		ackproxy inject --values values.yaml -f - | kubectl apply -f -`)
	wantSidecars(t, dir, "ackproxy")
	wantNoWarningAboutTheProbe(t, dir)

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
	pods.do(t, "kubectl ackproxy validate --online", "cluster-ca v0 in /secrets/kafka/cluster-ca.crt expires on")
	for _, command := range []string{"validate --online", "dlq inspect"} {
		out := script(t, dir, "kubectl ackproxy "+command+" 2>&1")
		if strings.Contains(out, "listens on") || strings.Contains(out, "was not read") {
			t.Errorf("%s: got a warning about a proxy, want none in a pod that runs no proxy:\n%s", command, out)
		}
	}
	testkit.Within(t, time.Until(expiry), "the alert for the sidecar and the web UI", func() bool {
		return firingFor("default/billing") && firingFor("ackproxy/ackproxy-live")
	})
	t.Logf("the alerts fire %v before the CA expires", time.Until(expiry).Round(time.Second))
	const warning = "CN=cluster-ca v0 in /secrets/kafka/cluster-ca.crt expires"
	pods.do(t, "grep -rl '"+warning+"' "+logs+"/default_billing*", "/ackproxy/")
	pods.do(t, "kubectl logs -n ackproxy deployment/ackproxy-live", warning)

	const processes = `kubectl get pods -A -l 'app.kubernetes.io/name != ackproxy-operator' \
		-o 'jsonpath={.items[*].status.initContainerStatuses[*].containerID} {.items[?(@.metadata.namespace=="ackproxy")]..containerID}'`
	before := script(t, dir, processes)
	renewed := validUntil(time.Now().AddDate(1, 0, 0))
	publish(renewed)
	testkit.Within(t, 5*time.Minute, "the end of the alerts", func() bool { return !firingFor("") })

	// Strimzi publishes a new key first, and the broker keeps its old certificate for a while.
	replacement := certgen.NewCA("cluster-ca v1")
	publish(replacement.Cert, renewed)
	testkit.Within(t, 3*time.Minute, "both CAs in the sidecar and the web UI", func() bool {
		return countMountedCAs(filepath.Dir(logs), replacement.Cert) >= 2
	})

	// The restart of the broker makes every connection a new one.
	restartBroker := func() {
		check(t, c.Nodes[0].Stop(time.Minute))
		check(t, c.Nodes[0].Restart(t.Context()))
	}
	check(t, kafka.Sleep(t.Context(), time.Until(expiry)))
	restartBroker()
	rejectAndShow(1)

	pair := replacement.Server([]string{"kafka.example.com"})
	check(t, os.WriteFile(dir+"/broker.pem", slices.Concat(pair.Key, pair.Cert), 0o600))
	restartBroker()
	rejectAndShow(2)
	if failures := script(t, dir, `kubectl logs deployment/billing -c ackproxy > all.log
		kubectl logs -n ackproxy deployment/ackproxy-live >> all.log
		grep -i -e 'unknown authority' -e 'not trusted' all.log || true`); failures != "" {
		t.Errorf("got failed verifications, want none during the replacement:\n%s", failures)
	}

	pods.do(t, "kubectl ackproxy dlq redrive --topic dlq.orders --filter offset=0", "Replayed 1 ")
	if after := script(t, dir, processes); after != before || strings.Count(before, "containerd://") != 2 {
		t.Errorf("got the containers %q and then %q, want the same sidecar and web UI", before, after)
	}

	pods.do(t, "kubectl delete secret -n ackproxy ackproxy-operator; ! kubectl ackproxy dlq inspect",
		"ackproxy/ackproxy-operator is missing, or has no key password")
}

// countMountedCAs counts the pods whose copy of the trust bundle has a certificate.
func countMountedCAs(nodeDir string, cert []byte) (count int) {
	paths, _ := filepath.Glob(nodeDir + "/kubelet/pods/*/volumes/*/*/cluster-ca.crt")
	for _, path := range paths {
		if bundle, _ := os.ReadFile(path); bytes.Contains(bundle, cert) {
			count++
		}
	}
	return count
}

// wantCopiesReplaceOnlyTheirKeys tries the guide's function on a Secret that somebody else created, and lets it fail.
func wantCopiesReplaceOnlyTheirKeys(t *testing.T, dir string) {
	t.Helper()
	block := blockOf(t, "/docs/strimzi.md", "copy() {")
	function, _, _ := strings.Cut(block, "\n}\n")
	const show = `kubectl get secret ackproxy-reader -o json | jq -c '.data | map_values(@base64d)'`
	got := script(t, dir, function+`
}
		kubectl create secret generic ackproxy-reader --from-literal password=old --from-literal other=kept >&2
		copy ackproxy-reader default password >&2
		copy ackproxy-reader default sasl.jaas.config >&2
		`+show)
	want := `{"other":"kept","password":"` + kafka.Password("ackproxy-reader") + `","sasl.jaas.config":"unused"}`
	if strings.TrimSpace(got) != want {
		t.Errorf("the copy: got %s, want %s", got, want)
	}

	for first, wantError := range map[string]string{
		"my-cluster-trustbundle default cluster-ca.crt ca.crt": "my-cluster-trustbundle has no key ca.crt",
		"misspelt default cluster-ca.crt":                      `"misspelt" not found`,
		"my-cluster-trustbundle nowhere cluster-ca.crt":        `"nowhere" not found`,
	} {
		pasted := strings.Replace(block, "my-cluster-trustbundle default cluster-ca.crt", first, 1)
		out := script(t, dir, "set +e; exec 2>&1\n"+pasted+`echo "the shell goes on after $?"`)
		if !strings.Contains(out, wantError) || !regexp.MustCompile(`goes on after [1-9]`).MatchString(out) {
			t.Errorf("copy %s: got %q, want %q, a failure and an open shell", first, out, wantError)
		}
	}
}

// wantNoWarningAboutTheProbe gives the pod of the guide's waiting loop to "ackproxy inject", which has the warnings of
// the admission policy. The same pod without its annotation stands for an application.
func wantNoWarningAboutTheProbe(t *testing.T, dir string) {
	t.Helper()
	probe := regexp.MustCompile(`(?s)kubectl run probe.*--dry-run=`).FindString(block(t, "kubectl run probe"))
	application := strings.Replace(probe, "--annotations ackproxy.io/protocol=PLAINTEXT", "", 1)
	for command, wantsWarning := range map[string]bool{probe: false, application: true} {
		warnings := script(t, dir, command+"client -o yaml | ackproxy inject --values values.yaml -f - 2>&1 >/dev/null")
		if strings.Contains(warnings, "TLS to the sidecar would fail") != wantsWarning {
			t.Errorf("%s: got %q, want the warning about TLS: %t", command, warnings, wantsWarning)
		}
	}
}
