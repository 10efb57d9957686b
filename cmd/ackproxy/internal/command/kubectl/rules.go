package kubectl

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path"
	"slices"
	"strings"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/suggest"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/config/ruleedit"
	"github.com/ackproxy/ackproxy/internal/inspect/roster"
	"github.com/ackproxy/ackproxy/internal/settings/pattern"
)

// editRules runs the command on this machine, for the ConfigMap of the application.
func (i *invocation) editRules(ctx context.Context) error {
	if !i.hasFlag("configmap") {
		configMap, err := i.findConfigMap(ctx)
		if err != nil {
			return err
		}
		i.setFlag("configmap", configMap)
	}
	i.setFlag("context", i.context)
	return i.runLocally()
}

// findConfigMap returns a value for --configmap. It never chooses between two ConfigMaps that both fit.
func (i *invocation) findConfigMap(ctx context.Context) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()

	podsByConfigMap, err := i.listRulesConfigMaps(ctx)
	if err != nil {
		return "", err
	}
	candidates := slices.Sorted(maps.Keys(podsByConfigMap))

	if len(candidates) > 1 {
		concerned, err := i.findPodsWithGroupOrRule(ctx)
		if exit, ok := errors.AsType[*cli.ExitError](err); ok {
			return "", exit
		}
		if err != nil {
			fmt.Fprintln(os.Stderr, "warning: it is not known which pods serve the group:", err)
		}
		fitting := slices.DeleteFunc(slices.Clone(candidates), func(configMap string) bool {
			return !slices.ContainsFunc(podsByConfigMap[configMap], func(pod string) bool { return concerned[pod] })
		})
		if len(fitting) > 0 {
			candidates = fitting
		}
	}

	switch len(candidates) {
	case 0:
		return "", errors.New("found no sidecar with a rules ConfigMap (check -n, and give the pods the annotation " +
			"ackproxy.io/rules; for a gateway or a stopped application, add --configmap NAMESPACE/NAME)")
	case 1:
		return candidates[0], nil
	}

	var commands []string
	for _, configMap := range candidates {
		choice := *i
		choice.args = slices.Clone(i.args)
		choice.setFlag("configmap", configMap)
		commands = append(commands, suggest.Command(choice.args...))
	}
	return "", cli.UsageErrorf(
		"several ConfigMaps may apply, so nothing was changed. Run the command for each that you mean:\n  %s",
		strings.Join(commands, "\n  "))
}

// listPods returns the pods of -n or of all namespaces. If the latter is forbidden, it tries the user's own namespace.
func (i *invocation) listPods(ctx context.Context) (asJSON []byte, err error) {
	list := func(namespace, where string, flags ...string) ([]byte, error) {
		args := append([]string{"get", "pods", "--output=json"}, flags...)
		return runKubectl(i.kubectlCmd(ctx, namespace, args...), "list pods in "+where)
	}
	if i.namespace != "" {
		return list(i.namespace, "the namespace "+i.namespace)
	}

	asJSON, err = list("", "all namespaces", "--all-namespaces")
	if !errors.Is(err, errForbidden) {
		return asJSON, err
	}

	namespace, where := "", "the namespace of your context"
	if i.namesChartNamespace() {
		namespace, where = i.chartNamespace, "the namespace "+i.chartNamespace
	}
	asJSON, ownErr := list(namespace, where)
	if ownErr != nil {
		return nil, fmt.Errorf("add -n with the application's namespace; without it, %w", err)
	}
	fmt.Fprintf(os.Stderr, "looking only in %s, because you may not list the pods of all namespaces\n", where)
	return asJSON, nil
}

// listRulesConfigMaps returns the names of the sidecars' pods by their rules ConfigMap.
func (i *invocation) listRulesConfigMaps(ctx context.Context) (map[string][]string, error) {
	out, err := i.listPods(ctx)
	if err != nil {
		return nil, err
	}

	var pods struct {
		Items []struct {
			Metadata struct{ Namespace, Name string }
			Spec     podSpec
		}
	}

	if err := json.Unmarshal(out, &pods); err != nil {
		return nil, err
	}

	found := map[string][]string{}
	for _, pod := range pods.Items {
		if name := pod.Spec.rulesConfigMap(); name != "" {
			configMap := pod.Metadata.Namespace + "/" + name
			found[configMap] = append(found[configMap], pod.Metadata.Name)
		}
	}
	return found, nil
}

// rulesConfigMap returns NAME or NAME/KEY for the rules file of the pod's proxy, or "".
func (s *podSpec) rulesConfigMap() (nameAndKey string) {
	proxy := s.containerNamed("ackproxy")
	file := proxy.envValue("ACKPROXY_RULES")
	for _, mount := range proxy.VolumeMounts {
		for _, volume := range s.Volumes {
			if mount.MountPath == path.Dir(file) && volume.Name == mount.Name && volume.ConfigMap.Name != "" {
				return strings.TrimSuffix(volume.ConfigMap.Name+"/"+path.Base(file), "/rules.yaml")
			}
		}
	}
	return ""
}

// findPodsWithGroupOrRule asks the audit topic which proxies have the command's group or rule.
func (i *invocation) findPodsWithGroupOrRule(ctx context.Context) (map[string]bool, error) {
	if pod, _ := i.cmd.Flags().GetString("pod"); pod != "" {
		return map[string]bool{pod: true}, nil
	}

	ctx, stop := notifyAtInterrupt(ctx)
	defer stop()

	var out []byte
	err := i.withTarget(ctx, func(t execTarget) (err error) {
		status := i.kubectlCmd(ctx, i.chartNamespace, "exec", t.object, "--container="+t.container.Name, "--",
			"/ackproxy", "status", "--output=json", "--from="+t.container.envValue(fromVariable))
		out, err = runKubectl(status, i.describeInChartNamespace("create pods/exec"))
		return err
	})
	if errors.Is(ctx.Err(), context.Canceled) {
		return nil, &cli.ExitError{Status: statusInterrupted}
	}
	if err != nil {
		return nil, err
	}

	var fleet roster.Roster
	if err := json.Unmarshal(out, &fleet); err != nil {
		return nil, err
	}

	concerned := map[string]bool{}
	for _, proxy := range fleet.Proxies {
		if slices.ContainsFunc(i.cmd.Flags().Args(), func(argument string) bool {
			return i.argumentSelectsProxy(argument, &proxy)
		}) {
			concerned[proxy.Name] = true
		}
	}
	return concerned, nil
}

// argumentSelectsProxy reports whether an argument of the command selects a proxy: as a group, a rule, or the name of a
// rule.
func (i *invocation) argumentSelectsProxy(argument string, proxy *roster.Proxy) bool {
	switch i.name {
	case "rules add":
		entry, err := ruleedit.ParseEntry(argument)
		matches := func(group string) bool { return pattern.MatchesAny(entry.Rule.Match.Group, group) }
		return err == nil && slices.ContainsFunc(proxy.Groups, matches)
	case "rules remove":
		return hasActiveRule(proxy, argument)
	}
	return slices.Contains(proxy.Groups, argument) || hasActiveRule(proxy, (&ruleedit.Pause{Group: argument}).Name())
}

func hasActiveRule(proxy *roster.Proxy, name string) bool {
	if proxy.Status == nil {
		return false
	}
	for _, set := range proxy.Status.Rules {
		for _, rule := range set.InForce {
			if rule.Name == name {
				return true
			}
		}
	}
	return false
}
