//go:build k8s

// Package k8s tests the charts and "ackproxy inject" on a real Kubernetes API server: make k8s-api. The nodes only
// pretend to run containers.
package k8s

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/ackproxy/ackproxy/internal/testkit/testenv"
)

const root = "../.."

// ackproxy is the path of the program, built for these tests.
var ackproxy string

// TestMain starts and stops the cluster. kubectl and helm are of the same build.
func TestMain(m *testing.M) {
	status, err := with(m)
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		status = 1
	}
	os.Exit(status)
}

func with(m *testing.M) (int, error) {
	dir, err := os.MkdirTemp("", "ackproxy-k8s-")
	if err != nil {
		return 0, err
	}
	defer os.RemoveAll(dir)
	ackproxy = filepath.Join(dir, "ackproxy")
	build := exec.Command("go", "build", "-o", ackproxy, root+"/cmd/ackproxy")
	if out, err := build.CombinedOutput(); err != nil {
		return 0, fmt.Errorf("%w\n%s", err, out)
	}
	up := exec.Command("cluster/up.sh")
	up.Stderr = os.Stderr
	defer exec.Command("cluster/down.sh", "--delete").Run() // also removes what a failed start left behind
	kubeconfig, err := up.Output()
	if err != nil {
		return 0, fmt.Errorf("cluster/up.sh: %w", err)
	}
	bin, err := exec.Command("cluster/path.sh").Output()
	if err != nil {
		return 0, fmt.Errorf("cluster/path.sh: %w", err)
	}
	for name, value := range map[string]string{
		"KUBECONFIG": strings.TrimSpace(string(kubeconfig)), "PATH": strings.TrimSpace(string(bin)) + ":" + dir + ":" + os.Getenv("PATH"),
		"HELM_CACHE_HOME": dir, "HELM_CONFIG_HOME": dir, "HELM_DATA_HOME": dir,
	} {
		if err := os.Setenv(name, value); err != nil {
			return 0, err
		}
	}
	return m.Run(), nil
}

// try runs a command in the root of the repository, with stdin as its standard input. It returns the whole output.
func try(stdin string, args ...string) (string, error) {
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Dir = root
	cmd.Stdin = strings.NewReader(stdin)
	out, err := cmd.CombinedOutput()
	return string(out), err
}

// run is like try, but the command must succeed. It splits the command at spaces.
func run(t *testing.T, stdin, command string, more ...string) string {
	t.Helper()
	testenv.Track(t)
	args := append(strings.Fields(command), more...)
	out, err := try(stdin, args...)
	if err != nil {
		t.Fatalf("%s: %v\n%s", strings.Join(args, " "), err, out)
	}
	return out
}

// namespace creates a namespace with labels and removes it after the test.
func namespace(t *testing.T, name string, labels ...string) {
	t.Helper()
	run(t, "", "kubectl create namespace "+name)
	t.Cleanup(func() { run(t, "", "kubectl delete namespace --timeout 120s "+name) })
	if labels != nil {
		run(t, "", "kubectl label namespace "+name, labels...)
	}
	run(t, "", "kubectl wait --for create --timeout 60s serviceaccount/default --namespace "+name)
}

const enforce = "pod-security.kubernetes.io/enforce=restricted"

// install installs the chart ackproxy-inject and removes it after the test. It returns when the API server has applied
// the policies.
func install(t *testing.T, values ...string) {
	t.Helper()
	run(t, "", "helm install inject helm/ackproxy-inject --namespace ackproxy --create-namespace", values...)
	t.Cleanup(func() {
		if out, err := try("", "helm", "uninstall", "inject", "--namespace", "ackproxy", "--ignore-not-found"); err != nil {
			t.Errorf("%v\n%s", err, out)
		}
		until(t, "/", "")
	})
	until(t, "the address of Kafka is missing", "")
}

// until creates pods with our label until the reply of the API server has want: the sidecar's image, or the reason for
// a refusal; "/": no sidecar. The server takes about a second to learn of policies and of the sidecar's template.
func until(t *testing.T, want, env string) {
	t.Helper()
	pod := `{apiVersion: v1, kind: Pod, metadata: {name: probe, labels: {ackproxy.io/inject: "true"}}, spec: {containers: [{name: a, image: a, env: [` + env + `]}]}}`
	var out string
	for range 600 {
		out, _ = try(pod, "kubectl", "create", "--dry-run=server", "-f", "-", "-o", "jsonpath={.spec.initContainers[*].image}/")
		if strings.Contains(out, want) && (want != "/" || out == "/") {
			return
		}
	}
	t.Fatalf("want %q, got %q", want, out)
}
