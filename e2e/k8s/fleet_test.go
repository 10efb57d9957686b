//go:build k8s

package k8s

import "testing"

// TestFleetValues: sidecars get the sink, its Secret and room for the journal, and the API server accepts the page.
func TestFleetValues(t *testing.T) {
	install(t, "--set", "stateSize=1Mi,audit.topic=log,audit.secret=login,audit.cluster.sasl.mechanism=PLAIN,audit.cluster.sasl.username=u",
		"--set", "live.enabled=true,live.cluster.bootstrap={kafka:9092}")
	pod := `apiVersion: v1
kind: Pod
metadata: {name: p, labels: {ackproxy.io/inject: "true"}, annotations: {set.ackproxy.io/audit.journal.max_bytes: 1GiB}}
spec: {containers: [{name: a, image: a, env: [` + kafka + "]}]}"
	const want = `1064Mi login {"cluster":{"sasl":{"mechanism":"PLAIN","password_file":"/secrets/audit/password","username":"u"}},"create":{},"topic":"log","type":"kafka"}`
	if got := run(t, pod, "kubectl create --dry-run=server -f - -o", `jsonpath={..sizeLimit} {..secretName} {..env[?(@.name=="ACKPROXY_AUDIT_EXTRA_SINK")].value}`); got != want {
		t.Error(got)
	}
	run(t, "", "kubectl get deployment,service ackproxy-live --namespace ackproxy")
}
