//go:build k8s

package node

import (
	"os"
	"os/exec"
	"path/filepath"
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
			return len(files) == 1 && exec.Command("grep", "-qF", text, files[0]).Run() == nil
		})
	}
	apply("rules: []")
	manifest := strings.ReplaceAll(podsWithRules, "BROKER", upstream)
	testkit.Within(t, 2*time.Minute, "the policy", func() bool {
		return strings.Contains(run(t, manifest, "kubectl", "create", "--dry-run=server", "-o", "yaml", "-f", "-"), "ACKPROXY_RULES")
	})
	run(t, manifest, "kubectl", "create", "-f", "-")
	await("billing", `"type":"reject"`)
	before := run(t, "", "kubectl", "get", "pods", "-o", "jsonpath={..containerID}")

	began := time.Now()
	apply("rules: [{name: retry, match: {type: reject}, do: {change: release}}, {name: far, match: {type: renew, offsets: 12000000}, do: {change: reject}}]")
	await("billing", `"reason":"rule retry"`)
	await("gateway", "offsets 12000000")
	t.Logf("both have the new rules after %v", time.Since(began).Round(time.Second))
	if after := run(t, "", "kubectl", "get", "pods", "-o", "jsonpath={..containerID}"); after != before {
		t.Errorf("the containers were %s, and are %s", before, after)
	}
}
