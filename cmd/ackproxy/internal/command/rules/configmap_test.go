package rules

import (
	"bufio"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/clitest"
	"github.com/ackproxy/ackproxy/internal/inspect/roster"
	"github.com/ackproxy/ackproxy/internal/rules"
	"github.com/ackproxy/ackproxy/internal/testkit"
)

const endedKey = rulesKey + rules.EndedSuffix

const standInPods = `{"items": [
 {"metadata": {"name": "pod-a"}, "status": {"phase": "Running", "initContainerStatuses": [{"name": "ackproxy", "state": {"running": {}}}]},
  "spec": {"volumes": [{"name": "v", "configMap": {"name": "rules"}}], "initContainers": [{"name": "ackproxy", "volumeMounts": [{"name": "v"}]}]}},
 {"metadata": {"name": "starting"}, "status": {"phase": "Pending"},
  "spec": {"volumes": [{"name": "v", "projected": {"sources": [{"configMap": {"name": "rules"}}]}}], "containers": [{"name": "c", "volumeMounts": [{"name": "v"}]}]}},
 {"metadata": {"name": "other"}, "status": {"phase": "Running"},
  "spec": {"volumes": [{"name": "v", "configMap": {"name": "other"}}], "containers": [{"name": "c", "volumeMounts": [{"name": "v"}]}]}}]}`

// standInKubectl keeps a ConfigMap in the folder of KUBECONFIG. Somebody else edits it just before the first patch, and
// the pod gets a change only when it is annotated. make k8s-pods has a real cluster.
func standInKubectl(args []string) int {
	path := func(name string) string { return filepath.Join(os.Getenv("KUBECONFIG"), name) }
	read := func(name string) []byte { text, _ := os.ReadFile(path(name)); return text }
	text, command := read("rules.yaml"), strings.Join(args, " ")
	var err error
	switch {
	case strings.HasPrefix(command, "--namespace=shop get configmap rules "):
		if read("login") != nil {
			fmt.Fprintln(os.Stderr, loginPrompt)
			awaitInKubectl(func() bool { return read("login") == nil })
		}

		metadata := map[string]any{
			"resourceVersion": rules.Checksum(text),
			"annotations":     map[string]string{"meta.helm.sh/release-name": "r"},
		}

		err = json.NewEncoder(os.Stdout).Encode(map[string]any{
			"metadata": metadata,
			"data": map[string]string{
				rulesKey:    string(text),
				endedKey:    string(read(endedKey)),
				"team.yaml": string(read("team.yaml")),
			},
		})
	case strings.HasPrefix(command, "--namespace=shop get pods ") && read("pods") != nil:
		fmt.Printf("%s", read("pods"))
	case strings.HasPrefix(command, "--namespace=shop annotate pods many-"):
		err = os.WriteFile(path("annotated-"+args[3]), []byte(command), 0o600)
		awaitInKubectl(func() bool { // a second process
			calls, _ := filepath.Glob(path("annotated-*"))
			return len(calls) > 1
		})
	case strings.HasPrefix(command, "--namespace=shop get pods "):
		fmt.Print(standInPods)
	case strings.HasPrefix(command, "--namespace=shop patch configmap rules ") && !strings.HasPrefix(string(text), "#"):
		_ = os.WriteFile(path("rules.yaml"), append([]byte("# somebody else\n"), text...), 0o600)
		err = fmt.Errorf("conflict")
	case strings.HasPrefix(command, "--namespace=shop patch configmap rules "):
		var patch struct{ Metadata, Data map[string]string }
		written, _ := os.ReadFile(strings.TrimPrefix(args[len(args)-1], "--patch-file="))
		err = json.Unmarshal(written, &patch)
		if len(patch.Data) > 1 && read("one-key") != nil {
			err = fmt.Errorf("denied by a policy")
		}
		for key, value := range patch.Data {
			if err == nil && patch.Metadata["resourceVersion"] == rules.Checksum(text) {
				err = os.WriteFile(path(key), []byte(value), 0o600)
			}
		}
	case strings.HasPrefix(command, "--namespace=shop annotate pods pod-a "):
		err = os.WriteFile(path("mounted"), text, 0o600)
	case strings.HasPrefix(command, "--namespace=shop exec pod-a --container=ackproxy -- /ackproxy status"):
		err = json.NewEncoder(os.Stdout).Encode(roster.Roster{
			Basis:   roster.FromProxy,
			Proxies: []roster.Proxy{standIn("pod-a", read("mounted"))},
		})
	case strings.HasPrefix(command, "--namespace=shop auth whoami"):
		fmt.Printf("%s", read("user"))
	default:
		err = fmt.Errorf("not found: %s", command)
	}

	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	return 0
}

const loginPrompt = "To sign in, enter the code ABCD"

func awaitInKubectl(done func() bool) {
	for deadline := time.Now().Add(testkit.Patience); !done(); time.Sleep(10 * time.Millisecond) {
		if time.Now().After(deadline) {
			os.Exit(1)
		}
	}
}

// mockCluster is the directory of standInKubectl.
type mockCluster struct {
	*testing.T
	dir string
}

func newMockCluster(t *testing.T) mockCluster {
	dir := filepath.Dir(rulesFile(t, noRules))
	program, _ := os.Executable()
	if err := os.Symlink(program, filepath.Join(dir, "kubectl")); err != nil {
		t.Fatal(err)
	}
	return mockCluster{t, dir}
}

func (c mockCluster) write(name, text string) {
	if err := os.WriteFile(filepath.Join(c.dir, name), []byte(text), 0o600); err != nil {
		c.Fatal(err)
	}
}

func (c mockCluster) command(args ...string) *exec.Cmd {
	cmd := clitest.Command(c.T, append(args, patiently)...)
	cmd.Env = append(cmd.Env, "PATH="+c.dir, "KUBECONFIG="+c.dir)
	return cmd
}

func (c mockCluster) run(args ...string) outcome {
	cmd := c.command(args...)
	text, _ := cmd.CombinedOutput()
	return outcome{cmd.ProcessState.ExitCode(), string(text)}
}

func TestLoginPromptIsShown(t *testing.T) {
	t.Parallel()
	c := newMockCluster(t)
	c.write("login", "needed")
	cmd := c.command("pause", "payouts", "--configmap", "shop/rules", "--dry-run")
	stderr, _ := cmd.StderrPipe()

	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}

	first, _ := bufio.NewReader(stderr).ReadString('\n')
	if err := os.Remove(filepath.Join(c.dir, "login")); err != nil {
		t.Fatal(err)
	}
	if err := cmd.Wait(); err != nil || first != loginPrompt+"\n" {
		t.Errorf("got %q and %v, want the prompt while kubectl waits, and then success", first, err)
	}
}

func TestKubectlLeavesAProcessRunning(t *testing.T) {
	t.Parallel()
	// Like a login helper's browser or a wrapper's tunnel, the loop inherits kubectl's output, and outlives kubectl.
	const wrapper = `#!/bin/sh
while kill -0 $PPID 2>/dev/null; do sleep 0.2; done &
exec "$KUBECONFIG/kubectl" "$@"
`
	wrapperDir := t.TempDir()
	testkit.WriteProgram(t, filepath.Join(wrapperDir, "kubectl"), []byte(wrapper))

	c := newMockCluster(t)
	cmd := c.command("pause", "payouts", "--configmap", "shop/rules", "--dry-run")
	cmd.Env = append(cmd.Env, "PATH="+wrapperDir+":/usr/bin:/bin")
	var output strings.Builder
	cmd.Stdout = &output
	cmd.Stderr = &output
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}

	timeout := time.AfterFunc(testkit.Patience, func() { cmd.Process.Kill() })
	defer timeout.Stop()

	if err := cmd.Wait(); err != nil || !strings.Contains(output.String(), "pause:payouts") {
		t.Errorf("pause: got %v and\n%s\nwant success and the new rule", err, &output)
	}
}

func TestManyPodsAreAnnotatedInParallel(t *testing.T) {
	t.Parallel()
	const pods = 350
	const spec = `"spec": {"volumes": [{"name": "v", "configMap": {"name": "rules"}}], "containers": [{"volumeMounts": [{"name": "v"}]}]}`
	items := []string{`{"metadata": {"name": "many-old", "deletionTimestamp": "2020-01-01T00:00:00Z"}, ` + spec + "}"}
	for i := range pods {
		items = append(items, fmt.Sprintf(`{"metadata": {"name": "many-%d"}, %s}`, i, spec))
	}

	c := newMockCluster(t)
	c.write("pods", `{"items": [`+strings.Join(items, ",")+"]}")
	got := c.run("pause", "payouts", "--configmap", "shop/rules")
	got.want(t, 0, "terminating pods keep their earlier rules until they have stopped: many-old")

	annotated := 0
	calls, _ := filepath.Glob(filepath.Join(c.dir, "annotated-*"))
	for _, call := range calls {
		annotated += strings.Count(textOf(t, call), "many-")
	}

	if annotated != pods || strings.Contains(got.text, "not all pods") {
		t.Errorf("%d pods were annotated, want %d, by processes that overlap:\n%s", annotated, pods, got.text)
	}
}

func TestConfigMapThatRefusesTheRecord(t *testing.T) {
	t.Parallel()
	c := newMockCluster(t)
	c.write("one-key", "only")
	c.run("pause", "payouts", "--configmap", "shop/rules").want(t, 0)
	c.run("resume", "payouts", "--configmap", "shop/rules").
		want(t, 0, "cannot be recorded (kubectl patch: denied by a policy)", "Group payouts is resumed.")
}

func TestConfigMap(t *testing.T) {
	t.Parallel()
	c := newMockCluster(t)
	file, run := filepath.Join(c.dir, rulesKey), c.run
	run("pause", "payouts", "--wait", "--configmap", "shop/rules").
		want(t, 0, "warning: Helm manages the ConfigMap shop/rules",
			"No member holds a record of the group on this proxy.")
	run("resume", "payouts", "--configmap", "shop/rules").want(t, 0, "Group payouts is resumed.")

	if got, want := textOf(t, file), "# somebody else\n"+noRules; got != want {
		t.Errorf("the ConfigMap has %q, want %q", got, want)
	}
	if got := textOf(t, file+rules.EndedSuffix); !strings.Contains(got, "pause:payouts") {
		t.Errorf("the key %s has %q, want the ended pause", endedKey, got)
	}
	run("pause", "payouts", "--configmap", "shop/missing").want(t, 1, "ConfigMap shop/missing: kubectl get: not found")
}

func TestConfigMapWithAnotherKey(t *testing.T) {
	t.Parallel()
	c := newMockCluster(t)
	c.write("team.yaml", noRules)
	c.write("pods", `{"items": []}`)
	paused := c.run("pause", "payouts", "--configmap", "shop/rules/team.yaml")
	c.run("resume", "payouts", "--configmap", "shop/rules/team.yaml")
	if got := textOf(t, filepath.Join(c.dir, "team.yaml"+rules.EndedSuffix)); !strings.Contains(got, "pause:payouts") {
		t.Errorf("the record of team.yaml has %q, want the ended pause:\n%s", got, paused.text)
	}
	c.run("pause", "payouts", "--configmap", "shop/rules/other").want(t, 1, "it has no key other")
}

func TestNoteOfAPause(t *testing.T) {
	t.Parallel()
	c := newMockCluster(t)
	for _, step := range []struct{ user, flag, want string }{
		{"oidc:\"a\"}\x1b\n", "--for=1h", `oidc:"a"}`},
		{"second", "--for=2h", `oidc:"a"}`},
		{"second", "--note=why", "why"},
		{"second", "--note=", ""},
		{strings.Repeat("é", 200), "--for=3h", strings.Repeat("é", 64)},
	} {
		c.write("user", step.user)
		c.run("pause", "payouts", "--configmap", "shop/rules", step.flag).want(t, 0)
		if all, _ := rules.Parse([]byte(textOf(t, filepath.Join(c.dir, rulesKey)))); all[0].Note != step.want {
			t.Errorf("%s: got the note %q, want %q", step.flag, all[0].Note, step.want)
		}
	}
}

func TestManagingTool(t *testing.T) {
	t.Parallel()
	const flux = `"labels": {"kustomize.toolkit.fluxcd.io/name": "apps"}`
	for metadata, want := range map[string]string{
		`"managedFields": [{"manager": "kubectl-create", "operation": "Update", "fieldsV1": {"f:data": {}}}]`: "",
		`"managedFields": [{"manager": "kubectl", "operation": "Apply", "fieldsV1": {"f:data": {}}}]`:         "kubectl apply",
		`"annotations": {"kubectl.kubernetes.io/last-applied-configuration": "{}"}`:                           "kubectl apply",
		flux + `, "annotations": {"kustomize.toolkit.fluxcd.io/ssa": "IfNotPresent"}`:                         "",
		flux: "Flux",
	} {
		var c configMapObject
		err := json.Unmarshal([]byte(`{"metadata": {`+metadata+`}}`), &c)
		if got := c.managingTool(); err != nil || got != want {
			t.Errorf("%s: got %q and %v, want %q", metadata, got, err, want)
		}
	}
}
