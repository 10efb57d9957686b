//go:build k8s

package k8s

import "testing"

// TestResourcesWithValues: the annotations for resources work whatever the chart's value has or lacks.
func TestResourcesWithValues(t *testing.T) {
	pod := `apiVersion: v1
kind: Pod
metadata:
  name: p
  labels: {ackproxy.io/inject: "true"}
  annotations: {ackproxy.io/cpu-request: "2", ackproxy.io/memory-request: none, ackproxy.io/memory-limit: 128Mi}
spec: {containers: [{name: a, image: a, env: [` + kafka + "]}]}"
	for values, want := range map[string]string{
		"resources=null": `{"limits":{"memory":"128Mi"},"requests":{"cpu":"2","memory":"0"}}`,
		"resources.requests=null,resources.limits.cpu=1,resources.limits.ephemeral-storage=1Gi": `{"limits":{"cpu":"2","ephemeral-storage":"1Gi","memory":"128Mi"},` +
			`"requests":{"cpu":"2","ephemeral-storage":"1Gi","memory":"0"}}`,
	} {
		t.Run(values, func(t *testing.T) {
			install(t, "--set", values)
			if got := run(t, pod, "kubectl create --dry-run=server -f - -o jsonpath={.spec.initContainers[0].resources}"); got != want {
				t.Error(got)
			}
		})
	}
}
