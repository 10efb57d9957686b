//go:build k8s

package k8s

import (
	"path/filepath"
	"strings"
	"testing"
)

// TestGatewayUpgrade takes a release of the chart of 543eeac to the present one, to several replicas, and back to one.
func TestGatewayUpgrade(t *testing.T) {
	namespace(t, "upgrade", enforce)
	old := t.TempDir()
	run(t, run(t, "", "git archive 543eeac helm/ackproxy"), "tar -x -C", old)
	const helm = "helm upgrade --install gate --namespace upgrade --wait --timeout 180s "
	const upgrade = helm + "helm/ackproxy --reuse-values "
	get := func(what string) string { return run(t, "", "kubectl --namespace upgrade get "+what) }
	identity := func() string { return get("pvc/gate-ackproxy service/gate-ackproxy -o jsonpath={..metadata.uid}") }
	wantClaims := func(want string) {
		t.Helper()
		var got string
		for range 200 { // helm does not wait for the end of old pods
			if got = get("pods -o jsonpath={..claimName}"); got == want {
				return
			}
		}
		t.Fatalf("pods use the claims %q, want %q", got, want)
	}
	leaving := func(claim, values string) {
		t.Helper()
		if out, err := try("", strings.Fields(upgrade+values)...); err == nil || !strings.Contains(out, "drainedClaims={"+claim+"}") {
			t.Fatalf("%s is left behind without a question: %s", claim, out)
		}
		if out := run(t, "", upgrade+values+" --set state.persistence.drainedClaims={"+claim+"}"); !strings.Contains(out, "no pod uses the volume claim "+claim) {
			t.Errorf("no warning: %s", out)
		}
		if deleted := get("pvc " + claim + " -o jsonpath={.metadata.deletionTimestamp}"); deleted != "" {
			t.Errorf("%s is being deleted", claim)
		}
	}

	run(t, "", helm+brokers+" --set state.persistence.enabled=true", filepath.Join(old, "helm/ackproxy"))
	before := identity()
	run(t, "", upgrade+"--set config.audit.delivery_limit=7")
	wantClaims("gate-ackproxy")
	leaving("gate-ackproxy", "--set replicaCount=2")
	wantClaims("state-gate-ackproxy-0 state-gate-ackproxy-1")
	leaving("state-gate-ackproxy-1", "--set replicaCount=1")
	wantClaims("state-gate-ackproxy-0")
	leaving("state-gate-ackproxy-0", "--set state.persistence.perReplica=false")
	wantClaims("gate-ackproxy")
	if after := identity(); after != before {
		t.Errorf("the claim or the Service was replaced: %s, before %s", after, before)
	}
}

// definitions has the files with the custom resources of the chart, by Go module.
var definitions = map[string][]string{
	"sigs.k8s.io/gateway-api@v1.6.3":               {"config/crd/standard/gateway.networking.k8s.io_tlsroutes.yaml"},
	"github.com/cert-manager/cert-manager@v1.21.3": {"deploy/crds/cert-manager.io_certificates.yaml"},
	"github.com/prometheus-operator/prometheus-operator@v0.92.1": {
		"example/prometheus-operator-crd/monitoring.coreos.com_podmonitors.yaml", "example/prometheus-operator-crd/monitoring.coreos.com_prometheusrules.yaml"},
}

// TestGatewayOptionalObjects: the definitions of their makers accept all optional objects.
func TestGatewayOptionalObjects(t *testing.T) {
	namespace(t, "optional", enforce)
	cache := strings.TrimSpace(run(t, "", "go env GOMODCACHE"))
	for module, files := range definitions {
		run(t, "", "go -C", t.TempDir(), "mod", "download", module)
		for _, file := range files {
			run(t, "", "kubectl apply --server-side -f", filepath.Join(cache, module, file))
		}
	}
	run(t, "", "kubectl wait --for condition=Established --timeout 60s crd --all")
	for _, name := range []string{"production", "settings"} {
		run(t, "", "helm --namespace optional install "+name+" helm/ackproxy --set prometheusRule.enabled=true -f helm/golden/values/"+name+".yaml")
	}
	run(t, "", "kubectl --namespace optional rollout status --timeout 120s statefulset/production-ackproxy deployment/settings-ackproxy")
	run(t, "", "kubectl --namespace optional get certificate,tlsroute,podmonitor,prometheusrule,networkpolicy production-ackproxy")
}
