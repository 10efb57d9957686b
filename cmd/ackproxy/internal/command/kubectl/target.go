package kubectl

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
)

// withTarget calls use with the container in which the command runs. It turns to the operator of the user's own
// namespace only after a refusal, so that an administrator's command never changes its Kafka user.
func (i *invocation) withTarget(ctx context.Context, use func(execTarget) error) error {
	err := i.withTargetInChartNamespace(ctx, use)
	if !errors.Is(err, errForbidden) {
		return err
	}

	team := i.findTeamNamespace(ctx)
	if team == "" {
		return fmt.Errorf("%w\nThe shared operator reads, discards and replays the records of every team, and whoever may "+
			"create pods or exec into them in its namespace can use it. On a shared cluster, ask for your team's own "+
			"operator instead, and name its namespace with -n (see docs/teams.md)", err)
	}

	fmt.Fprintf(os.Stderr, "using the operator of the namespace %s, because you lack permissions in the namespace %s\n",
		team, i.chartNamespace)
	i.chartNamespace = team
	return i.withTargetInChartNamespace(ctx, use)
}

func (i *invocation) namesChartNamespace() bool {
	return slices.Contains(i.pluginFlags, "--chart-namespace")
}

// findTeamNamespace returns the namespace of -n or of the context if it has an operator of its own, or else "".
func (i *invocation) findTeamNamespace(ctx context.Context) string {
	if i.namesChartNamespace() {
		return ""
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()

	get := i.kubectlCmd(ctx, i.namespace, "get", "podtemplates", operatorName, "--ignore-not-found",
		"--output=jsonpath={.metadata.namespace}")
	namespace, err := runKubectl(get, "get podtemplates")
	if err != nil || string(namespace) == i.chartNamespace {
		return ""
	}
	return string(namespace)
}

func (i *invocation) withTargetInChartNamespace(ctx context.Context, use func(execTarget) error) error {
	if i.needsOperatorRole() {
		err := i.withOperatorPod(ctx, use)
		if !errors.Is(err, errNotFound) {
			return err
		}
		missing := i.missingChartObjectError("PodTemplate "+operatorName,
			"operator.enabled and operator.kafkaClient.secret")
		if !i.isCommand("explain", "dlq inspect") {
			return missing
		}
		// These commands print no values, and the web UI's user may be allowed to read their topics.
		fmt.Fprintln(os.Stderr, "warning: running as the web UI's user, because", missing)
	}

	live, err := i.findWebUIContainer(ctx)
	switch {
	case err == nil:
		return use(live)
	case errors.Is(err, errNotFound) && !i.needsOperatorRole(): // a team's release has no web UI
		err = i.withOperatorPod(ctx, use)
	}
	if errors.Is(err, errNotFound) {
		return i.missingChartObjectError("Deployment "+liveName, "live.enabled and audit.topic")
	}
	return err
}
