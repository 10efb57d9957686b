//go:build k8s

package k8s

import (
	"fmt"
	"strings"
	"testing"
)

// restricted is a Deployment that a namespace with the standard "restricted" admits. Its pods have the label that
// selects them for injection.
const restricted = `
apiVersion: apps/v1
kind: Deployment
metadata: {name: billing}
spec:
  replicas: 2
  selector: {matchLabels: {app: billing}}
  template:
    metadata: {labels: {app: billing, ackproxy.io/inject: "true"}}
    spec:
      securityContext: {runAsNonRoot: true, seccompProfile: {type: RuntimeDefault}}
      containers:
        - name: billing
          image: registry.example.com/billing:1
          env: [{name: KAFKA_BOOTSTRAP_SERVERS, value: "kafka.kafka:9092"}]
          securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
`

const kafka = `{name: KAFKA_BOOTSTRAP_SERVERS, value: "a:1"}`

const sidecars = "jsonpath={range .items[*]}{.spec.initContainers[*].image} {end}"

// TestLifeOfTheChart installs, upgrades, rolls back and uninstalls the chart. Pods change only when they are replaced.
func TestLifeOfTheChart(t *testing.T) {
	install(t)
	namespace(t, "shop", enforce)
	run(t, restricted, "kubectl --namespace shop apply -f -")
	images := func(step string, want ...string) {
		t.Helper()
		run(t, "", "kubectl --namespace shop rollout status --timeout 120s deployment/billing")
		got := run(t, "", "kubectl --namespace shop get pods --field-selector status.phase=Running -l app=billing", "-o", sidecars)
		for _, image := range want {
			if strings.Count(got, image) != 2/len(want) {
				t.Errorf("%s: want %q, got %q", step, want, got)
			}
		}
		if len(want) == 0 && strings.TrimSpace(got) != "" {
			t.Errorf("%s: there is %q", step, got)
		}
	}
	restarts := 0
	restart := func() { // kubectl rollout restart sets the time instead, and refuses to do so twice within a second
		restarts++
		run(t, "", "kubectl --namespace shop patch deployment billing --patch", fmt.Sprintf(`{"spec":{"template":{"metadata":{"annotations":{"restarts":"%d"}}}}}`, restarts))
	}
	images("installed", "ackproxy:0.17.0")

	run(t, "", "helm upgrade inject helm/ackproxy-inject --namespace ackproxy --set image.tag=next")
	images("upgraded, not restarted", "ackproxy:0.17.0")
	until(t, "ackproxy:next/", kafka)
	restart()
	images("restarted", "ackproxy:next")

	run(t, "", "helm rollback inject 1 --namespace ackproxy")
	until(t, "ackproxy:0.17.0/", kafka)
	restart()
	images("rolled back", "ackproxy:0.17.0")

	run(t, "", "helm uninstall inject --namespace ackproxy")
	until(t, "/", "")
	images("uninstalled", "ackproxy:0.17.0")
	restart()
	images("uninstalled and restarted")
}

// TestSelectedPods: labels of pods and namespaces decide which pods get a sidecar. Pods that do not use Kafka, node
// agents and system pods get none.
func TestSelectedPods(t *testing.T) {
	install(t)
	namespace(t, "shop")
	namespace(t, "all", "ackproxy.io/inject=true")
	namespace(t, "told", "ackproxy.io/inject=true")
	run(t, "", "kubectl annotate namespace told ackproxy.io/upstream=kafka.kafka:9092 set.ackproxy.io/log.level=debug")
	const env, labelled, optedOut = "env: [" + kafka + "]", `ackproxy.io/inject: "true"`, `ackproxy.io/inject: "false"`
	for _, test := range []struct{ name, namespace, labels, container, more, want string }{
		{"no label", "shop", "", env, "", ""},
		{"the label", "shop", labelled, env, "", "a:1"},
		{"its namespace's", "all", "", env, "", "a:1"},
		{"both", "all", labelled, env, "", "a:1"},
		{"says no", "all", optedOut, env, "", ""},
		{"nothing to do with Kafka", "all", "", "", "", ""},
		{"nothing, but the namespace says where Kafka is", "told", "", "", "", "kafka.kafka:9092"},
		{"a node's agent", "all", "", env, "hostNetwork: true, ", ""},
		{"a system pod", "kube-system", labelled, env, "", ""},
	} {
		t.Run(test.name, func(t *testing.T) {
			pod := fmt.Sprintf(`{apiVersion: v1, kind: Pod, metadata: {name: p, labels: {%s}}, spec: {%scontainers: [{name: a, image: a, %s}]}}`, test.labels, test.more, test.container)
			got := run(t, pod, "kubectl create --dry-run=server -f - --namespace "+test.namespace,
				"-o", `jsonpath={.spec.initContainers[*].env[?(@.name=="ACKPROXY_UPSTREAM_BOOTSTRAP")].value}`)
			if got != test.want {
				t.Errorf("want %q, got %q", test.want, got)
			}
		})
	}
	const level = `jsonpath={.spec.initContainers[*].env[?(@.name=="ACKPROXY_LOG_LEVEL")].value}`
	const pod = `{apiVersion: v1, kind: Pod, metadata: {name: p}, spec: {containers: [{name: a, image: a}]}}`
	if got := run(t, pod, "kubectl create --dry-run=server -f - --namespace told", "-o", level); got != "debug" {
		t.Errorf("a setting of the namespace is %q", got)
	}
	const mounts = "jsonpath={.spec.initContainers[*].volumeMounts[*].name}/{.spec.containers[*].volumeMounts[*].name}"
	if got := run(t, pod, "kubectl create --dry-run=server -f - --namespace told", "-o", mounts); strings.Count(got, "kube-api-access") != 1 || strings.Contains(strings.Split(got, "/")[0], "kube-api-access") {
		t.Errorf("the token is for the application alone: %s", got)
	}
}
