package inject

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

const podWithTunnel = `kind: Pod
metadata: {annotations: {%s}}
spec:
  initContainers: [{name: tunnel, restartPolicy: Always}]
  containers: [{name: app, env: [{name: KAFKA_BOOTSTRAP_SERVERS, %s}]}]
`

func warnsOfTunnel(r Result) bool { return strings.Contains(fmt.Sprint(r.Warnings), "a tunnel") }

func initContainerNames(t *testing.T, manifest []byte) (names []string) {
	t.Helper()
	for _, c := range objectList(childObject(mustMean(t, manifest), "spec")["initContainers"]) {
		names = append(names, stringField(c, "name"))
	}
	return names
}

func TestLoopbackUpstream(t *testing.T) {
	const configMap = "---\n{kind: ConfigMap, metadata: {name: m}, data: {brokers: '127.0.0.1:9092'}}"
	for _, c := range []struct {
		annotation, entry string
		warns             bool
	}{
		{"", "value: '127.0.0.1:9092'", true},
		{"", "value: 'PLAINTEXT://LocalHost:9092'", true},
		{"", "value: '[::1]:9092'", true},
		{"", "value: '127.0.0.2:9092,127.0.0.3:9092'", true},
		{"", "valueFrom: {configMapKeyRef: {name: m, key: brokers}}", true},
		{"ackproxy.io/upstream: 'localhost:9092'", "value: 'kafka:9092'", true},
		{"set.ackproxy.io/upstream.bootstrap: 'localhost:9092'", "value: 'kafka:9092'", true},
		{"ackproxy.io/upstream: 'kafka:9092'", "value: '127.0.0.1:19092'", false},
		{"", "value: 'kafka:9092'", false},
		{"", "value: 'localhost.example.com:9092'", false},
	} {
		r := mustInject(t, fmt.Sprintf(podWithTunnel, c.annotation, c.entry)+configMap)
		if warnsOfTunnel(r) != c.warns {
			t.Errorf("%+v: got the warnings %q", c, r.Warnings)
		}
	}
}

func TestTunnelInAnInjectedPod(t *testing.T) {
	first := mustInject(t, fmt.Sprintf(podWithTunnel, "", "value: '127.0.0.1:9092'"))
	if got := initContainerNames(t, first.Manifest); !slices.Equal(got, []string{"ackproxy", "tunnel"}) {
		t.Fatalf("first injection: got the order %q, want the sidecar first", got)
	}

	pod := mustMean(t, first.Manifest)
	slices.Reverse(childObject(pod, "spec")["initContainers"].([]any))
	pod["metadata"] = object{"annotations": object{"ackproxy.io/memory-limit": "128Mi"}} // an unchanged pod never warns
	for how, r := range map[string]Result{
		"without values": mustInject(t, toJSON(pod)),
		"with values":    injectWith(t, toJSON(pod), "runAsUser: 5"),
	} {
		if got := initContainerNames(t, r.Manifest); got[0] != "tunnel" || r.Changed == 0 || warnsOfTunnel(r) {
			t.Errorf("%s: got the order %q, %d changes and the warnings %q, want the tunnel first, a change and no warning",
				how, got, r.Changed, r.Warnings)
		}
	}

	unmoved := injectWith(t, string(first.Manifest), "runAsUser: 5")
	if got := initContainerNames(t, unmoved.Manifest); got[0] != "ackproxy" {
		t.Errorf("got the order %q, want the sidecar to stay first", got)
	}
}
