package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/ackproxy/ackproxy/e2e/gateway"
	"github.com/ackproxy/ackproxy/internal/testkit"
)

// fakeKubectl logs its calls. It has the chart, and the groups billing and mail in two namespaces.
const fakeKubectl = `#!/usr/bin/env bash
echo "$*" >> calls
spec() { echo '{"containers":[{"name":"'$1'","env":[{"name":"ACKPROXY_VALIDATE_FROM","value":"kafka:audit"}]}]}'; }
pod() {
  echo '{"metadata":{"namespace":"'$1'","name":"'$2'"},"spec":{"volumes":[{"name":"r","configMap":{"name":"rules"}}],
    "initContainers":[{"name":"ackproxy","env":[{"name":"ACKPROXY_RULES","value":"/r/rules.yaml"}],
    "volumeMounts":[{"name":"r","mountPath":"/r"}]}]}}'
}
if [[ $* == *context=sso* ]]; then # a login helper's browser inherits standard error, and outlives kubectl
  while kill -0 $PPID 2>/dev/null; do sleep 0.2; done >/dev/null &
fi
in_pod() {
  while [ "$1" != /ackproxy ]; do shift; done
  ./ackproxy "${@:2}" || { status=$?; echo "command terminated with exit code $status" >&2; exit $status; }
}
case "$*" in
  *context=team*namespace=ackproxy* | *context=team*--all-namespaces | *context=viewer*namespace=ackproxy*exec*)
    echo 'Error from server (Forbidden): pods is forbidden: User "engineer" cannot' >&2; exit 1 ;;
  *context=guest*metadata.namespace* | *'namespace=shop get deployments'*) ;;
  *metadata.namespace*) printf shop ;;
  *context=cut*exec*) ;;
  *context=prod*whoami*) echo alice ;;
  *whoami*) exit 1 ;;
  *namespace=empty*) ;;
  *context=guest*exec*) echo 'Error from server (Forbidden): pods "x" is forbidden: User "guest" cannot' >&2; exit 1 ;;
  *context=expired*podtemplates*) printf '{"template":{"spec":{"larger than a pipe":"%200000s"}}}' '' ;;
  *context=expired*create*) exit 1 ;; # before it reads the manifest
  *'create --filename=-') grep -q '"kind":"Pod"' ;;
  *'get deployments'*) echo '{"spec":{"replicas":1,"template":{"spec":'$(spec live)'}}}' ;;
  *'get podtemplates'*) echo '{"template":{"spec":'$(spec operator)'}}' ;;
  *'get pods ackproxy-operator'*) echo '{"status":{"phase":"Running"}}' ;;
  *'get pods'*) echo '{"items":['$(pod shop billing-0),$(pod post mail-0)']}' ;;
  *'/ackproxy status'*) echo '{"proxies":[{"name":"billing-0","groups":["billing"]},{"name":"mail-0","groups":["mail"]}]}' ;;
  *--records=-* | *--value-file=-*) cat; echo 'command terminated with exit code 3' >&2; exit 3 ;;
  *--value-only*) echo '{"id": 7}'; echo 'command terminated with exit code 100' >&2; exit 100 ;;
  *'dlq show'*) kill -INT $PPID; exec cat ;;
  *' -') in_pod "$@" ;;
  *success_status*) echo 'command terminated with exit code 100' >&2; exit 100 ;;
esac
`

// newPluginCmd prepares a run of the plugin in a directory of its own, in which kubectl is a script.
func newPluginCmd(t *testing.T, kubectl, args string) *exec.Cmd {
	program, err := gateway.Program()
	mustSucceed(t, err)
	dir := t.TempDir()
	testkit.WriteProgram(t, filepath.Join(dir, "kubectl"), []byte(kubectl))
	for _, name := range []string{"ackproxy", "kubectl-ackproxy"} {
		mustSucceed(t, os.Symlink(program, filepath.Join(dir, name)))
	}

	cmd := exec.Command(filepath.Join(dir, "kubectl-ackproxy"), strings.Fields(args)...)
	cmd.Dir = dir
	cmd.Env = append(os.Environ(), "PATH="+dir+":/usr/bin:/bin")
	return cmd
}

func TestKubectlPlugin(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		args         string
		status       int
		output, call string
	}{
		{args: "", output: "kubectl ackproxy COMMAND"},
		{
			args: "--context prod report -nshop",
			call: "--context=prod --namespace=ackproxy exec deployment/ackproxy-live",
		},
		{args: "report --context sso -", output: "kubectl ackproxy --context sso "},
		{args: "tail -n 5 --group --context", call: "tail -n 5 --group --context --from kafka:audit"},
		{args: "explain -- -a/0/1", call: "explain --from kafka:audit -- -a/0/1"},
		{args: "explain orders --key a", call: "exec pod/ackproxy-operator-"},
		{args: "report --context prod -", output: "kubectl ackproxy --context prod "},
		{
			args:   "dlq redrive --records list --reread orders",
			status: 3,
			output: "the list",
			call:   "delete pod ackproxy-operator-",
		},
		{args: "dlq show --topic dlq.orders", status: 130, call: "delete pod ackproxy-operator-"},
		{args: "dlq redrive --value-file list", status: 3, output: "the list", call: `"records":"list"`},
		{args: "dlq redrive --value-file missing", status: 2, output: "--value-file: open missing"},
		{args: "dlq redrive --value-file list --records list", status: 2, output: "only one file"},
		{
			args:   "dlq show --value-only --schema-registry http://registry:8081",
			output: `{"id": 7}`,
			call:   "dlq show --value-only --schema-registry http://registry:8081",
		},
		{args: "dlq ui --listen 0.0.0.0:8080", status: 2, output: "only on this machine"},
		{args: "dlq ui --secret-file list", status: 2, output: "local path"},
		{args: "dlq ui --chart-namespace empty", status: 125, output: "operator.enabled"},
		{args: "pause billing --context prod", status: 1, call: "--namespace=shop --context=prod get configmap rules"},
		{args: "pause unknown", status: 2, output: "kubectl ackproxy pause unknown --configmap post/rules"},
		{args: "report audit.jsonl", status: 2, output: "local path"},
		{args: "dlq inspect -c a.yaml", status: 2, output: "beside.sh"},
		{args: "dlq inspect --bootstrap-server other:1", status: 2, output: "from the chart"},
		{args: "report --namespace=", status: 2, output: "needs a value"},
		{args: "status --check", status: 2, output: "no sidecar"},
		{
			args:   "dlq show -h --context prod",
			output: "\n  kubectl ackproxy --context prod dlq show --topic dlq.orders ",
		},
		{args: "help audit verify", output: "Examples:\n  kubectl ackproxy audit verify\n\n"},
		{args: "reprot", status: 2, output: `"kubectl ackproxy report"`},
		{args: "status --chart-namespace empty", status: 125, output: "live.enabled"},
		{args: "dlq redrive --chart-namespace empty", status: 125, output: "operator.enabled"},
		{args: "dlq redrive --context expired", status: 125, output: "could not create pods"},
		{args: "dlq redrive --context cut", status: 125, output: "run the command again", call: "delete pod"},
		{args: "report --context cut", status: 125, output: "may not have finished"},
		{args: "dlq discard --context prod", call: `"user":"alice"`},
		{args: "dlq redrive --context prod", call: `"user":"alice"`},
		{args: "report --context team", output: "operator of the namespace shop", call: "=shop exec pod/ackproxy-operator-"},
		{args: "report --context viewer", call: "=shop exec pod/ackproxy-operator-"},
		{args: "dlq redrive --context team", call: "=shop exec pod/ackproxy-operator-"},
		{args: "dlq redrive -n shop", call: "=ackproxy exec pod/ackproxy-operator-"},
		{args: "dlq redrive --context team --chart-namespace ackproxy", status: 125, output: "records of every team"},
		{args: "pause billing --context team", status: 1, output: "looking only in", call: "=shop --context=team get configmap"},
		{args: "status --context guest", status: 125, output: "create pods/exec"},
	} {
		t.Run(c.args, func(t *testing.T) {
			cmd := newPluginCmd(t, fakeKubectl, c.args)
			dir := cmd.Dir
			mustSucceed(t, os.WriteFile(filepath.Join(dir, "list"), []byte("the list"), 0o600))
			cmd.Stdin = strings.NewReader(readFromRoot(t, "cmd/ackproxy/testdata/trouble.jsonl"))

			out, err := cmd.CombinedOutput()
			if cmd.ProcessState.ExitCode() != c.status || !strings.Contains(string(out), c.output) {
				t.Errorf("got %v and\n%s\nwant the exit code %d and %q", err, out, c.status, c.output)
			}
			if calls, _ := os.ReadFile(filepath.Join(dir, "calls")); !strings.Contains(string(calls), c.call) {
				t.Errorf("got the calls\n%s\nwant %q", calls, c.call)
			}
		})
	}
}
