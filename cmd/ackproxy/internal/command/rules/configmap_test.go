package rules

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/clitest"
	"github.com/ackproxy/ackproxy/internal/inspect/roster"
	"github.com/ackproxy/ackproxy/internal/rules"
)

const standInPods = `{"items": [
 {"metadata": {"name": "pod-a"}, "status": {"phase": "Running", "initContainerStatuses": [{"name": "ackproxy", "state": {"running": {}}}]},
  "spec": {"volumes": [{"name": "v", "configMap": {"name": "rules"}}], "initContainers": [{"name": "ackproxy", "volumeMounts": [{"name": "v"}]}]}},
 {"metadata": {"name": "starting"}, "status": {"phase": "Pending"},
  "spec": {"volumes": [{"name": "v", "projected": {"sources": [{"configMap": {"name": "rules"}}]}}], "containers": [{"name": "c", "volumeMounts": [{"name": "v"}]}]}},
 {"metadata": {"name": "other"}, "status": {"phase": "Running"},
  "spec": {"volumes": [{"name": "v", "configMap": {"name": "other"}}], "containers": [{"name": "c", "volumeMounts": [{"name": "v"}]}]}}]}`

// standInKubectl keeps a ConfigMap in the folder of KUBECONFIG. Somebody else edits it just before the first patch, and the pod gets
// a change only when it is annotated. make k8s-pods has a real cluster.
func standInKubectl(args []string) int {
	path := func(name string) string { return filepath.Join(os.Getenv("KUBECONFIG"), name) }
	read := func(name string) []byte { text, _ := os.ReadFile(path(name)); return text }
	text, command := read("rules.yaml"), strings.Join(args, " ")
	var err error
	switch {
	case strings.HasPrefix(command, "--namespace=shop get configmap rules "):
		metadata := map[string]any{"resourceVersion": rules.Checksum(text), "annotations": map[string]string{"meta.helm.sh/release-name": "r"}}
		err = json.NewEncoder(os.Stdout).Encode(map[string]any{"metadata": metadata, "data": map[string]string{rulesKey: string(text)}})
	case strings.HasPrefix(command, "--namespace=shop get pods "):
		fmt.Print(standInPods)
	case strings.HasPrefix(command, "--namespace=shop patch configmap rules ") && !strings.HasPrefix(string(text), "#"):
		_ = os.WriteFile(path("rules.yaml"), append([]byte("# somebody else\n"), text...), 0o600)
		err = fmt.Errorf("conflict")
	case strings.HasPrefix(command, "--namespace=shop patch configmap rules "):
		var patch struct{ Metadata, Data map[string]string }
		written, _ := os.ReadFile(strings.TrimPrefix(args[len(args)-1], "--patch-file="))
		if err = json.Unmarshal(written, &patch); err == nil && patch.Metadata["resourceVersion"] == rules.Checksum(text) {
			err = os.WriteFile(path("rules.yaml"), []byte(patch.Data[rulesKey]), 0o600)
		}
	case strings.HasPrefix(command, "--namespace=shop annotate pods pod-a "):
		err = os.WriteFile(path("mounted"), text, 0o600)
	case strings.HasPrefix(command, "--namespace=shop exec pod-a --container=ackproxy -- /ackproxy status"):
		err = json.NewEncoder(os.Stdout).Encode(roster.Roster{Basis: roster.FromProxy, Proxies: []roster.Proxy{standIn("pod-a", "0.9.0", read("mounted"))}})
	default:
		err = fmt.Errorf("not found: %s", command)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	return 0
}

func TestConfigMap(t *testing.T) {
	t.Parallel()
	file := rulesFile(t, noRules)
	dir := filepath.Dir(file)
	program, _ := os.Executable()
	if err := os.Symlink(program, filepath.Join(dir, "kubectl")); err != nil {
		t.Fatal(err)
	}
	run := func(args ...string) outcome {
		cmd := clitest.Command(t, append(args, patiently)...)
		cmd.Env = append(cmd.Env, "PATH="+dir, "KUBECONFIG="+dir)
		text, _ := cmd.CombinedOutput()
		return outcome{cmd.ProcessState.ExitCode(), string(text)}
	}
	run("pause", "payouts", "--wait", "--configmap", "shop/rules").want(t, 0, "warning: Helm manages the ConfigMap shop/rules", "No member holds a record of the group on pod-a.")
	run("resume", "payouts", "--configmap", "shop/rules").want(t, 0, "In force on pod-a.")
	if got, want := textOf(t, file), "# somebody else\n"+noRules; got != want {
		t.Errorf("the ConfigMap has %q, want %q", got, want)
	}
	run("pause", "payouts", "--configmap", "shop/missing").want(t, 1, "ConfigMap shop/missing: kubectl get: not found")
}
