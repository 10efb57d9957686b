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

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/ackproxy/ackproxy/e2e/prometheus"
	"github.com/ackproxy/ackproxy/internal/testkit"
)

// finishes is a pod that ends by itself, as that of a Job does.
const finishes = `{apiVersion: v1, kind: Pod, metadata: {name: finished, labels: {ackproxy.io/inject: "true"}}, spec: {restartPolicy: Never,
	containers: [{name: app, image: "registry.example.com/client:1", args: [-h], env: [{name: KAFKA_BOOTSTRAP_SERVERS, value: %q}]}]}}`

// neverStarts is a pod with annotations that keep its sidecar from starting.
const neverStarts = `{apiVersion: v1, kind: Pod, metadata: {name: %s, labels: {ackproxy.io/inject: "true"}, annotations: {%s}},
	spec: {containers: [{name: app, image: "localhost/pause:1", env: [{name: KAFKA_BOOTSTRAP_SERVERS, value: %q}]}]}}`

// TestAlerts runs the recipe beside a real Prometheus. Sidecars never start, each for another reason, and pods are replaced
// while dead letters wait in their spools. Each kind of fault gives one page, which names the pods.
func TestAlerts(t *testing.T) {
	node(t)
	c, dir := beforeRecipe(t)
	script(t, dir, strings.Replace(block(t, "helm install inject"),
		"deadLetters: {enabled: true}", "deadLetters: {enabled: true, config: {"+spoolsWhileDenied+"}}", 1))
	paste(t, dir, "until kubectl run probe")
	run(t, "", "kubectl", "wait", "--for", "delete", "--timeout", "120s", "pod", "-l", "app=billing,!ackproxy.io/inject")
	// The Prometheus Operator makes the same of the chart's PodMonitor.
	scrapes := "\n" + strings.Replace(block(t, "job_name"), "role: pod", "role: pod, kubeconfig_file: "+os.Getenv("KUBECONFIG"), 1)
	server, err := prometheus.Start(t.Context(), filepath.Dir(dir), scrapes)
	check(t, err)
	defer server.Close()

	began := time.Now()
	const kafka = "kafka.example.com:9093"
	for _, pod := range [][]any{
		{"no-image", "ackproxy.io/image: localhost/absent:1", kafka},
		{"no-secret", "ackproxy.io/ca: secret/absent", kafka},
		{"no-setting", "set.ackproxy.io/log.level: loud", kafka},
		{"no-broker", "", "kafka.example.com:9099"},
	} {
		run(t, fmt.Sprintf(neverStarts, pod...), "kubectl", "apply", "-f", "-")
	}
	run(t, fmt.Sprintf(finishes, kafka), "kubectl", "apply", "-f", "-")
	run(t, "", "kubectl", "wait", "pod/finished", "--for", "jsonpath={.status.phase}=Succeeded", "--timeout", "120s")

	work := func() {
		check(t, c.Produce(t.Context(), "orders", partitions, 50))
		testkit.Within(t, 3*time.Minute, "billing settles all records", func() bool {
			lag, err := c.ShareLag(t.Context(), "billing", "orders", partitions)
			return err == nil && lag == 0
		})
	}
	work()
	check(t, c.Allow(t.Context(), kadm.NewACLs().Deny("User:*").DenyHosts().Topics("dlq.orders").Operations(kadm.OpWrite).ResourcePatternType(kadm.ACLPatternLiteral)))
	work()
	run(t, "", "kubectl", "delete", "pod", "-l", "app=billing", "--timeout", "120s")

	want := map[string][]string{
		"AckproxyDown":               {"default/no-image", "default/no-secret", "default/no-setting"},
		"AckproxyCannotReachBrokers": {"kafka.example.com:9099", "default/no-broker"},
		"DeadLettersLostFromSpool":   {"billing"},
	}
	testkit.Within(t, 7*time.Minute, "all pages", func() bool {
		for name, words := range want {
			if !slices.ContainsFunc(server.Alerts(), func(a prometheus.Alert) bool { return a.Name == name && hasAll(a.Summary, words) }) {
				return false
			}
		}
		return true
	})
	run(t, "", "kubectl", "delete", "pod", "no-image", "no-secret", "no-setting", "no-broker", "--timeout", "120s")
	testkit.Within(t, 3*time.Minute, "the end of the pages for these pods", func() bool {
		return !slices.ContainsFunc(server.Alerts(), func(a prometheus.Alert) bool { return a.To.IsZero() && strings.Contains(a.Summary, "default/no-") })
	})
	for _, a := range server.Alerts() {
		t.Logf("after %v, %s: %s", a.From.Sub(began).Round(time.Second), a.Name, a.Summary)
		if a.Page && want[a.Name] == nil || strings.Contains(a.Summary, "default/finished") {
			t.Errorf("%s is a page too many", a.Name)
		}
		delete(want, a.Name)
	}
}

func hasAll(text string, words []string) bool {
	return !slices.ContainsFunc(words, func(word string) bool { return !strings.Contains(text, word) })
}
