//go:build k8s

package node

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/ackproxy/ackproxy/internal/testkit"
)

const chaosDeployment = `
apiVersion: apps/v1
kind: Deployment
metadata: {name: NAME}
spec:
  replicas: 2
  selector: {matchLabels: {app: NAME}}
  template:
    metadata: {labels: {app: NAME, ackproxy.io/inject: "true"}}
    spec:
      containers:
        - name: app
          image: registry.example.com/client:1
          args: [-bootstrap, $(KAFKA_BOOTSTRAP_SERVERS), -topic, orders, -group, $(POD), -mode, explicit]
          env: [{name: KAFKA_BOOTSTRAP_SERVERS, value: "BROKER"}, {name: POD, valueFrom: {fieldRef: {fieldPath: metadata.name}}}]
`

// TestChaosInPods arms and clears one of two Deployments with the manual's commands. Each pod is a group, so each gets records.
func TestChaosInPods(t *testing.T) {
	logs := node(t)
	run(t, "", "helm", "install", "inject", chart, "--namespace", "ackproxy", "--create-namespace",
		"--set", "image.repository=registry.example.com/ackproxy,chaos.namespaces={default},chaos.protect={group:payments-*}")
	secrets(t)
	upstream := broker(t, "broker") + ":9092"
	deployment := func(name string) string {
		return strings.NewReplacer("NAME", name, "BROKER", upstream).Replace(chaosDeployment)
	}
	probe, shop, _ := strings.Cut(strings.ReplaceAll(podsWithRules, "BROKER", upstream), "---")
	admitted := func(namespace string) string {
		return run(t, probe, "kubectl", "create", "--namespace", namespace, "--dry-run=server", "-o", "yaml", "-f", "-")
	}
	testkit.Within(t, 2*time.Minute, "the policy", func() bool { return strings.Contains(admitted("default"), "--allow-chaos") })
	if pod := admitted("ackproxy"); !strings.Contains(pod, "ackproxy-admin") || strings.Contains(pod, "--allow-chaos") {
		t.Errorf("a pod of another namespace:\n%s", pod)
	}
	run(t, shop+"---"+deployment("billing")+"---"+deployment("shipping"), "kubectl", "create", "-f", "-")

	podsWith := func(name, pattern string) (n int) {
		files, _ := filepath.Glob(filepath.Join(logs, "default_"+name+"*", "ackproxy", "0.log"))
		for _, file := range files {
			log, err := os.ReadFile(file)
			check(t, err)
			if regexp.MustCompile(pattern).MatchString(withoutEnvelopes(string(log))) {
				n++
			}
		}
		return n
	}
	await := func(name, pattern string) {
		testkit.Within(t, 4*time.Minute, pattern+" in both pods of "+name, func() bool { return podsWith(name, pattern) == 2 })
	}
	const applied, fault = `"verdict":\{"state":"accepted"`, `"name":"chaos"`
	await("billing", applied)
	await("shipping", applied)

	manual, err := os.ReadFile("../../../docs/chaos.md")
	check(t, err)
	lines := regexp.MustCompile(`(?s)(in_pods\(\) .*?\n)(in_pods chaos arm.*?\n)(in_pods chaos status.*?\n)(in_pods chaos off.*?\n)`).FindStringSubmatch(string(manual))
	if lines == nil {
		t.Fatal("the manual lacks the commands")
	}
	t.Log(run(t, "", "sh", "-ec", lines[1]+lines[2]))
	await("billing", `"error_code":6,.*`+fault)
	t.Log(run(t, "", "sh", "-ec", lines[1]+lines[3]))
	if out := run(t, "", "sh", "-ec", lines[1]+lines[4]); strings.Count(out, "Nothing is armed") != 2 {
		t.Error(out)
	}
	await("billing", `(?s)chaos_off(.*`+applied+`){20}`) // the default ratio would have struck one of them
	if podsWith("billing", `(?s)chaos_off.*`+applied+`.*`+fault) > 0 || podsWith("shipping", fault+"|chaos_armed") > 0 {
		t.Error("a fault has struck after the end, or in the other Deployment")
	}
}
