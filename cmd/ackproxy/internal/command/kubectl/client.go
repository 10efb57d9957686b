package kubectl

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/suggest"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/term"
)

// requestTimeout leaves room for a login in a browser.
const requestTimeout = 3 * time.Minute

var (
	errNotFound  = errors.New("not found")
	errForbidden = errors.New("a permission is missing")
)

// podSpec has what the plugin reads of a pod.
type podSpec struct {
	InitContainers, Containers []container
	Volumes                    []struct {
		Name      string
		ConfigMap struct{ Name string }
	}
}

type container struct {
	Name         string
	Env          []struct{ Name, Value string }
	VolumeMounts []struct{ Name, MountPath string }
}

func (s *podSpec) containerNamed(name string) container {
	for _, c := range slices.Concat(s.InitContainers, s.Containers) {
		if c.Name == name {
			return c
		}
	}
	return container{}
}

func (c container) envValue(name string) (value string) {
	for _, entry := range c.Env {
		if entry.Name == name {
			value = entry.Value
		}
	}
	return value
}

// kubectlCmd prepares a call in a namespace. The empty namespace means the context's namespace.
func (i *invocation) kubectlCmd(ctx context.Context, namespace string, args ...string) *exec.Cmd {
	var global []string
	if i.context != "" {
		global = append(global, "--context="+i.context)
	}
	if namespace != "" {
		global = append(global, "--namespace="+namespace)
	}
	return exec.CommandContext(ctx, "kubectl", append(global, args...)...)
}

// suggestKubectlCommand returns a command for the user, in the chart's namespace.
func (i *invocation) suggestKubectlCommand(args ...string) string {
	args = append(args, "-n", i.chartNamespace)
	if i.context != "" {
		args = append(args, "--context", i.context)
	}
	if i.kubeconfig != "" {
		args = append(args, "--kubeconfig", i.kubeconfig)
	}
	return suggest.Program("kubectl").Command(args...)
}

// runKubectl runs kubectl, and returns its output. The user sees its messages, which may ask for a login.
func runKubectl(cmd *exec.Cmd, permission string) ([]byte, error) {
	if cmd.Stdin == nil && term.IsTerminal(os.Stdin) {
		cmd.Stdin = os.Stdin
	}
	var messages bytes.Buffer
	cmd.Stderr = io.MultiWriter(withoutRefusals{os.Stderr}, &messages)

	out, err := cli.SubprocessOutput(cmd)
	if err != nil {
		return nil, explainKubectlFailure(err, messages.String(), permission)
	}
	return out, nil
}

var refusalLine = regexp.MustCompile(`(?m)^[Ee]rror.*forbidden: User.*\n?`)

// withoutRefusals drops kubectl's messages about missing permissions, because another namespace may do. If none does,
// the plugin's error has the message.
type withoutRefusals struct{ out io.Writer }

// Write implements io.Writer.
func (w withoutRefusals) Write(p []byte) (int, error) {
	_, err := w.out.Write(refusalLine.ReplaceAll(p, nil))
	return len(p), err
}

// explainKubectlFailure reads kubectl's messages, because its exit code is 1 for every failure.
func explainKubectlFailure(err error, messages, permission string) error {
	switch {
	case errors.Is(err, exec.ErrNotFound):
		return errors.New("kubectl is not in PATH (install it)")
	case refusalLine.MatchString(messages):
		return fmt.Errorf("%w (ask for a role that may %s: see docs/reference/kubectl.md)\n%s", errForbidden, permission,
			strings.TrimSpace(refusalLine.FindString(messages)))
	}
	return fmt.Errorf("kubectl could not %s: %w", permission, err)
}

// getChartObject reads an object in the chart's namespace. It returns errNotFound if there is none.
func (i *invocation) getChartObject(ctx context.Context, resource, name string, into any) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()

	get := i.kubectlCmd(ctx, i.chartNamespace, "get", resource, name, "--ignore-not-found", "--output=json")
	out, err := runKubectl(get, i.describeInChartNamespace("get "+resource))
	if err != nil {
		return err
	}
	if len(bytes.TrimSpace(out)) == 0 {
		return errNotFound
	}
	return json.Unmarshal(out, into)
}

func (i *invocation) describeInChartNamespace(action string) string {
	return action + " in the namespace " + i.chartNamespace
}

func (i *invocation) missingChartObjectError(part, values string) error {
	return fmt.Errorf("the namespace %s has no %s (set %s in the chart ackproxy-inject; "+
		"if the chart is in another namespace, add --chart-namespace NAME)", i.chartNamespace, part, values)
}
