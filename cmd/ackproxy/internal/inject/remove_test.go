package inject

import (
	"fmt"
	"strings"
	"testing"
)

// optOut returns a pod with the label "false".
func optOut(t *testing.T, manifest []byte) string {
	pod := mustMean(t, manifest)
	ensureChild(ensureChild(pod, "metadata"), "labels")["ackproxy.io/inject"] = "false"
	delete(childObject(pod, "spec"), "imagePullSecrets") // they stay
	return toJSON(pod)
}

func TestRemovalRestoresThePod(t *testing.T) {
	recipe := mustRead(t, "testdata/values/recipe.yaml")
	for pod := range strings.SplitSeq(mustRead(t, "testdata/cases.txt"), "---\n") {
		want := describe(t, []byte(optOut(t, []byte(pod))))
		for _, injected := range []Result{mustInject(t, pod), injectWith(t, pod, recipe)} {
			removed := mustInject(t, optOut(t, injected.Manifest))
			if got := describe(t, removed.Manifest); got != want || removed.Warnings != nil {
				t.Errorf("%q, got\n%s\nwant\n%s", removed.Warnings, got, want)
			}
		}
	}
}

// released.txt has what 0.5.0 made of a pod with envFrom and TLS.
func TestRemovalOfAReleasedSidecar(t *testing.T) {
	got := mustInject(t, optOut(t, []byte(mustRead(t, "testdata/released.txt")))).Manifest
	const want = `{"containers":[{"env":[{"name":"KAFKA_SECURITY_PROTOCOL","value":"SASL_SSL"}],"envFrom":[{"configMapRef":{"name":"settings"}}],"name":"app"}]}`
	if spec := toJSON(mustMean(t, got)["spec"]); spec != want {
		t.Errorf("spec after removal: got %s, want %s", spec, want)
	}
}

func TestRemovalKeepsWhatTheUserHasWritten(t *testing.T) {
	const pod = `kind: Pod
metadata: {labels: {ackproxy.io/inject: "true"}, annotations: {ackproxy.io/upstream: "a:1"}}
spec:
  initContainers:
  - name: first # stays here
  containers:
  - name: app
    env:
    - {name: KAFKA_BOOTSTRAP_SERVERS, value: "b:1"}
    - {name: COPY, value: "127.0.0.1:19092"}
`

	injected := strings.Replace(string(mustInject(t, pod).Manifest), `inject: "true"`, `inject: "false"`, 1)
	r := mustInject(t, injected)
	contains(t, string(r.Manifest), "initContainers:\n  - name: first # stays here\n", "b:1")
	contains(t, fmt.Sprint(r.Warnings), "COPY still has its address")
	edited := mustInject(t, strings.Replace(injected, `SERVERS, value: "127.0.0.1:19092"`, `SERVERS, value: "c:1"`, 1))
	contains(t, describe(t, edited.Manifest), "KAFKA_BOOTSTRAP_SERVERS=c:1")
}
