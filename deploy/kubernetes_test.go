package deploy

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/internal/testkit/runbook"
	"github.com/ackproxy/ackproxy/internal/testkit/testenv"
)

// TestRunbooksHavePodForms keeps the page in the shape from which "make k8s-pods" takes and runs the commands.
func TestRunbooksHavePodForms(t *testing.T) {
	t.Parallel()
	page, err := os.ReadFile("../docs/alerts.md")
	if err != nil {
		t.Fatal(err)
	}
	allowed := regexp.MustCompile(`^(proxy_log |ackproxy (status|report|tail|validate|dlq|pause|resume|rules)\b|kubectl (logs|get|describe|ackproxy) |deploy/kubernetes/[\w-]+\.sh )`)
	commands := 0
	setup, runbooks := runbook.Parse(string(page))
	if !strings.Contains(setup, "proxy_log()") || !strings.Contains(setup, "ackproxy()") {
		t.Errorf("want a shell setup that defines proxy_log and ackproxy, got %q", setup)
	}
	for _, r := range runbooks {
		if r.KubernetesOnly < r.HostOnly {
			t.Errorf("%s has %d blocks for a machine and %d for pods, want one for pods after each", r.Name, r.HostOnly, r.KubernetesOnly)
		}
		for _, command := range r.Commands {
			commands++
			if !allowed.MatchString(command) {
				t.Errorf("%s: want a function of the shell setup, kubectl, or a script of this directory, got %s", r.Name, command)
			}
		}
	}
	if commands < 50 {
		t.Errorf("only %d commands for pods were found", commands)
	}
}

// fakeKubectl prints $OBJECTS for a question in JSON, and for a debug container its settings and arguments.
const fakeKubectl = `#!/usr/bin/env bash
case "$*" in
  get*'-o json') echo "$OBJECTS" ;;
  get*exitCode*) echo 3 ;;
  debug*) while [ "$1" != --custom ]; do shift; done; jq -c . "$2"; shift 3; printf '<%s>' "$@" ;;
  wait*) [ -z "$HANGS" ] ;;
esac
`

func runScript(t *testing.T, env []string, script string, args ...string) (out string, status int) {
	t.Helper()
	testenv.Needs(t, "jq")
	dir := t.TempDir()
	testkit.WriteProgram(t, filepath.Join(dir, "kubectl"), []byte(fakeKubectl))
	cmd := exec.CommandContext(t.Context(), "kubernetes/"+script, args...)
	cmd.Env = append(append(os.Environ(), "PATH="+dir+":"+os.Getenv("PATH")), env...)
	text, err := cmd.CombinedOutput()
	if cmd.ProcessState == nil {
		t.Fatal(err)
	}
	return string(text), cmd.ProcessState.ExitCode()
}

func TestBeside(t *testing.T) {
	t.Parallel()
	const proxy = `[{"name":"ackproxy","image":"i","volumeMounts":[{"name":"state"},{"name":"token","subPath":"no-token"}]}]`
	const sidecar = `OBJECTS={"spec":{"containers":[],"initContainers":` + proxy + `}}`
	for _, c := range []struct {
		name      string
		env, args []string
		want      string
		status    int
	}{
		{"sidecar", []string{sidecar}, []string{"a/b", "dlq", "two words; $(id)"}, `[{"name":"state"}]}` + "\n</ackproxy><dlq><two words; $(id)>", 3},
		{"gateway", []string{`OBJECTS={"spec":{"containers":` + proxy + `}}`}, []string{"a/b", "version"}, "</ackproxy><version>", 3},
		{"no proxy", []string{`OBJECTS={"spec":{"containers":[]}}`}, []string{"a/b", "version"}, "a/b has no container ackproxy", 125},
		{"no end", []string{sidecar, "HANGS=1"}, []string{"a/b", "tail"}, "see kubectl logs --namespace a b -c beside-", 125},
		{"no namespace", nil, []string{"b", "version"}, "NAMESPACE/POD", 2},
		{"a flag as the pod", nil, []string{"a/--all", "version"}, "NAMESPACE/POD", 2},
		{"no command", nil, []string{"a/b"}, "Example", 2},
	} {
		if out, status := runScript(t, c.env, "beside.sh", c.args...); status != c.status || !strings.Contains(out, c.want) {
			t.Errorf("%s: status %d and %q, want %d and %q", c.name, status, out, c.status, c.want)
		}
	}
}

func TestWithoutSidecar(t *testing.T) {
	t.Parallel()
	const kafka = `{"name":"app","env":[{"name":"KAFKA_BOOTSTRAP_SERVERS"}]}`
	items := []string{
		`{"kind":"Namespace","metadata":{"name":"plain"}}`,
		`{"kind":"Namespace","metadata":{"name":"all","labels":{"ackproxy.io/inject":"true"}}}`,
	}
	for _, pod := range [][5]string{ // namespace, name, label, phase, container
		{"plain", "misspelled", `"True"`, "Running", `{"name":"app"}`},
		{"plain", "unlabelled", "null", "Running", kafka},
		{"plain", "injected", `"true"`, "Running", `{"name":"ackproxy"}`},
		{"all", "inherits", "null", "Pending", kafka},
		{"all", "declines", `"false"`, "Running", kafka},
		{"all", "no-kafka", "null", "Running", `{"name":"app"}`},
		{"all", "ended", "null", "Succeeded", kafka},
	} {
		items = append(items, `{"kind":"Pod","metadata":{"namespace":"`+pod[0]+`","name":"`+pod[1]+`","labels":{"ackproxy.io/inject":`+pod[2]+
			`}},"status":{"phase":"`+pod[3]+`"},"spec":{"containers":[`+pod[4]+`]}}`)
	}
	env := []string{`OBJECTS={"items":[` + strings.Join(items, ",") + `]}`}
	for flag, want := range map[string]string{
		"":              "plain/misspelled\nall/inherits\n",
		"--by-variable": "plain/misspelled\nplain/unlabelled\nall/inherits\n",
	} {
		if out, status := runScript(t, env, "without-sidecar.sh", strings.Fields(flag)...); status != 0 || out != want {
			t.Errorf("%q: status %d and %q, want %q", flag, status, out, want)
		}
	}
}
