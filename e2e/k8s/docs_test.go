//go:build k8s

package k8s

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/ackproxy/ackproxy/internal/certs/certgen"
)

// TestDocs runs the commands of docs/kubernetes.md, as they stand and one after the other. No container runs here, so make k8s-pods has those that need one.
func TestDocs(t *testing.T) {
	text, err := os.ReadFile(root + "/docs/kubernetes.md")
	if err != nil {
		t.Fatal(err)
	}
	// kubectl refuses a second restart within the same second of the clock
	commands := "set -eux\nkubectl() { [ \"$2\" != restart ] || sleep 1; case $1 in ackproxy|exec|port-forward) ;; *) command kubectl \"$@\" ;; esac; }\n"
	// The trial stands in for the application, which the guide expects in the namespace default.
	commands += "sed 's/, namespace: ackproxy-trial//' examples/kubernetes/orders.yaml | tee app.yaml | kubectl apply -f -\n"
	blocks := regexp.MustCompile("(?ms)^```sh\n(.*?)^```$").FindAllStringSubmatch(string(text), -1)
	if len(blocks) < 8 {
		t.Fatalf("%d blocks of commands", len(blocks))
	}
	for _, block := range blocks {
		if strings.Contains(block[1], "beside.sh") || strings.Contains(block[1], "acls.sh") { // they need a container or a broker
			continue
		}
		if !strings.Contains(block[1], "--values=values.yaml") && !strings.Contains(block[1], "ackproxy inject") { // those for older clusters
			commands += block[1]
		}
	}
	dir := t.TempDir()
	for _, name := range []string{"helm", "examples", "deploy"} {
		target, err := filepath.Abs(filepath.Join(root, name))
		if err == nil {
			err = os.Symlink(target, filepath.Join(dir, name))
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	if err := os.WriteFile(filepath.Join(dir, "ca.crt"), certgen.NewCA("test").Cert, 0o600); err != nil {
		t.Fatal(err)
	}
	for _, user := range []string{"proxy", "reader", "operator"} {
		if err := os.WriteFile(filepath.Join(dir, user+".properties"), []byte("bootstrap.servers=kafka:9092"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	t.Cleanup(func() {
		run(t, "", "kubectl delete --ignore-not-found -f", dir+"/app.yaml")
		run(t, "", "kubectl delete secret --ignore-not-found ackproxy-proxy")
		run(t, "", "kubectl delete secret --ignore-not-found ackproxy-reader ackproxy-operator --namespace ackproxy")
		run(t, "", "kubectl delete configmap --ignore-not-found ackproxy-rules")
		run(t, "", "kubectl label namespace default ackproxy.io/inject-")
		run(t, "", "kubectl annotate namespace default ackproxy.io/ca- ackproxy.io/protocol-variable- ackproxy.io/config-")
		run(t, "", "helm uninstall inject --namespace ackproxy --ignore-not-found")
		until(t, "/", "")
	})
	run(t, "", "kubectl delete namespace --ignore-not-found ackproxy") // of an earlier test
	cmd := exec.Command("bash", "-c", commands)
	cmd.Dir = dir
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	run(t, "", "kubectl rollout status --timeout 120s deployment/billing")
	run(t, "", "kubectl rollout status --timeout 120s deployment/ackproxy-live --namespace ackproxy")
}

// TestDocsWithoutChart deploys with the page's first command, and again after each change that the page shows. No admission
// policy helps, as below Kubernetes 1.36.
func TestDocsWithoutChart(t *testing.T) {
	text, err := os.ReadFile(root + "/docs/kubernetes.md")
	if err != nil {
		t.Fatal(err)
	}
	deploy := regexp.MustCompile("```sh\nackproxy( inject .*)").FindStringSubmatch(string(text))[1]
	reference, err := os.ReadFile(root + "/docs/reference/kubernetes.md")
	if err != nil {
		t.Fatal(err)
	}
	changes := regexp.MustCompile("(?s)```yaml\n(spec:.*?)```").FindAllStringSubmatch(string(reference)+string(text), -1)
	namespace(t, "manual")
	dir := t.TempDir()
	manifest := run(t, "", "kubectl create deployment billing --image app --namespace manual --dry-run=client -o yaml")
	manifest = run(t, manifest, "kubectl set env --local -f - -o yaml KAFKA_BOOTSTRAP_SERVERS=kafka:9092")
	for i, want := range []string{`^127.0.0.1:19092 512Mi \S+/ackproxy:`, `^127.0.0.1:19092 128Mi \S+-no-rejects:1$`, `^kafka:9092 *$`} {
		if i > 0 {
			manifest = run(t, manifest, "kubectl patch --local -f - -o yaml --patch", changes[i-1][1])
		}
		run(t, manifest, "bash -ec", `cd "$1"; cat > app.yaml; "$0"`+deploy, ackproxy, dir)
		got := run(t, "", "kubectl get deployment billing --namespace manual -o",
			"jsonpath={..containers[0].env[0].value} {..initContainers[0].resources.limits.memory} {..initContainers[0].image}")
		if !regexp.MustCompile(want).MatchString(got) {
			t.Errorf("after %d changes: %q, want %s", i, got, want)
		}
	}
}
