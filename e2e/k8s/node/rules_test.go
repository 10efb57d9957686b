//go:build k8s

package node

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ackproxy/ackproxy/internal/testkit"
)

const podsWithRules = `
apiVersion: v1
kind: Pod
metadata: {name: billing, labels: {ackproxy.io/inject: "true"}, annotations: {ackproxy.io/rules: configmap/ackproxy-rules}}
spec:
  containers:
    - name: billing
      image: registry.example.com/client:1
      args: [-bootstrap, $(KAFKA_BOOTSTRAP_SERVERS), -topic, orders, -group, billing, -mode, explicit]
      env: [{name: KAFKA_BOOTSTRAP_SERVERS, value: "BROKER"}]
---
apiVersion: v1
kind: Pod
metadata: {name: shop}
spec:
  containers:
    - {name: shop, image: "registry.example.com/client:1", args: [-bootstrap, "BROKER", -topic, orders, -mode, produce, -interval, 1s]}
`

// containerIDs lists the containers of all pods. kubectl visits the fields of a pod in a random order.
func containerIDs(t *testing.T) string {
	t.Helper()
	ids := strings.Fields(run(t, "", "kubectl", "get", "pods", "-o", "jsonpath={..containerID}"))
	slices.Sort(ids)
	return strings.Join(ids, " ")
}

// TestRulesInPods changes the rules of a running sidecar and of a running gateway.
func TestRulesInPods(t *testing.T) {
	logs := node(t)
	const image = "image.repository=registry.example.com/ackproxy"
	run(t, "", "helm", "install", "inject", chart, "--namespace", "ackproxy", "--create-namespace", "--set", image)
	secrets(t)
	upstream := broker(t, "broker") + ":9092"
	file := filepath.Join(t.TempDir(), "rules.yaml")
	apply := func(rules string) {
		check(t, os.WriteFile(file, []byte(rules), 0o600))
		run(t, run(t, "", "kubectl", "create", "configmap", "ackproxy-rules", "--from-file", file, "--dry-run=client", "-o", "yaml"), "kubectl", "apply", "-f", "-")
		run(t, "", "helm", "upgrade", "--install", "gateway", strings.TrimSuffix(chart, "-inject"), "--wait", "-f", file,
			"--set", image+",brokers.ids={0},config.upstream.bootstrap={"+upstream+"},config.upstream.nodes.0="+upstream)
	}
	await := func(pod, text string) {
		testkit.Within(t, 4*time.Minute, text+" in the log of "+pod, func() bool {
			files, _ := filepath.Glob(filepath.Join(logs, "default_"+pod+"*", "ackproxy", "0.log")) // a restart has another number
			if len(files) != 1 {
				return false
			}
			log, _ := os.ReadFile(files[0])
			return strings.Contains(withoutEnvelopes(string(log)), text)
		})
	}
	apply("rules: []")
	manifest := strings.ReplaceAll(podsWithRules, "BROKER", upstream)
	testkit.Within(t, 2*time.Minute, "the policy", func() bool {
		return strings.Contains(run(t, manifest, "kubectl", "create", "--dry-run=server", "-o", "yaml", "-f", "-"), "ACKPROXY_RULES")
	})
	run(t, manifest, "kubectl", "create", "-f", "-")
	await("billing", `"type":"reject"`)
	run(t, "", "kubectl", "wait", "--for", "condition=Ready", "--timeout", "120s", "pod", "--all") // the status lags behind the log
	before := containerIDs(t)

	began := time.Now()
	apply("rules: [{name: retry, match: {type: reject}, do: {change: release}}, {name: far, match: {type: renew, offsets: 12000000}, do: {change: reject}}]")
	await("billing", `"rules":["retry"]`)
	await("gateway", "offsets 12000000")
	t.Logf("both have the new rules after %v", time.Since(began).Round(time.Second))
	if after := containerIDs(t); after != before {
		t.Errorf("the containers were %s, and are %s", before, after)
	}
}

// TestPauseInPods pauses a group with the commands of docs/rules.md and docs/pause.md.
func TestPauseInPods(t *testing.T) {
	t.Setenv("KUBERNETES_VERSION", "1.34.3")
	node(t)
	c, dir := setup{brokers: 1}.start(t)
	page, err := os.ReadFile(root + "/docs/rules.md")
	check(t, err)
	_, section, _ := strings.Cut(string(page), "## In Kubernetes")
	blocks := regexp.MustCompile("(?s)```sh\n(.*?)```").FindAllStringSubmatch(section, -1)
	recipe := blocks[0][1]
	pause, resume, _ := strings.Cut(blockOf(t, "/docs/pause.md", "kubectl ackproxy"), "\n")
	script(t, dir, recipe)
	script(t, dir, `kubectl get deployment billing -o json |
		jq '.spec.template.metadata.annotations = {"ackproxy.io/rules": "configmap/ackproxy-rules", "ackproxy.io/ca": "configmap/billing-ca"}' |
		jq 'del(.metadata.resourceVersion)' | ackproxy inject -f - --image registry.example.com/ackproxy:0.17.0 | kubectl replace -f -`)
	wantSidecars(t, dir, "ackproxy ackproxy")
	count := func(text string) int {
		return strings.Count(withoutEnvelopes(run(t, "", "kubectl", "logs", "-l", "app=billing", "-c", "ackproxy", "--tail=-1")), text)
	}
	await := func(text string, times int) {
		testkit.Within(t, 4*time.Minute, text+" in both sidecars", func() bool { return count(text) >= times })
	}
	check(t, c.Produce(t.Context(), "orders", partitions, 10))
	await(`"type":"share.ack"`, 2)
	before := containerIDs(t)

	for round := 1; round <= 3; round++ {
		began := time.Now()
		t.Log(script(t, dir, pause+" 2>&1"))
		took := time.Since(began)
		t.Logf("both pods are paused and hold nothing after %v", took.Round(100*time.Millisecond))
		if took > 15*time.Second {
			t.Errorf("the pause has taken %v, want 15 s at most", took)
		}
		await(`"kind":"limited","reason":"rule"`, 2*round)
		deliveries := count(`"type":"share.acquire"`)
		check(t, c.Produce(t.Context(), "orders", partitions, 10))
		time.Sleep(3 * time.Second) // for a delivery that must not come
		if more := count(`"type":"share.acquire"`) - deliveries; more > 0 {
			t.Errorf("%d deliveries during the pause, want none", more)
		}
		t.Log(script(t, dir, resume))
		await(`"type":"share.acquire"`, deliveries+1)
		if text := run(t, "", "kubectl", "get", "configmap", "ackproxy-rules", "-o", `jsonpath={.data.rules\.yaml}`); text != "rules: []" {
			t.Errorf("the ConfigMap has %q, want it as before", text)
		}
	}
	if after := containerIDs(t); after != before {
		t.Errorf("the containers were %s, and are %s", before, after)
	}
}
