package setup

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli"
	"github.com/ackproxy/ackproxy/internal/kafka/dlqname"
	"github.com/ackproxy/ackproxy/internal/kafka/kafkaclient"
)

// queryTimeout applies to each resource.
const queryTimeout = 30 * time.Second

// String returns the resource for a message.
func (r resource) String() string {
	if r.name == "" {
		return r.resourceType
	}
	return fmt.Sprintf("%s %q", r.resourceType, r.name)
}

func (g grant) resources() (all []resource) {
	if g.names == nil {
		return []resource{{resourceType: g.resourceType}}
	}
	for _, name := range g.names {
		all = append(all, resource{resourceType: g.resourceType, name: name})
	}
	return all
}

// findOpenResources returns the resources on which the brokers deny the user of --user-config nothing, except
// the DLQ topics that the script is to protect.
func (o *aclOptions) findOpenResources(cmd *cobra.Command, grants []grant) (open []resource, err error) {
	defer cli.AwaitBrokers(cmd)()
	client, err := o.connectAsUser(cmd)
	if err != nil {
		return nil, err
	}
	defer client.Close()

	for _, g := range grants {
		for _, r := range g.resources() {
			ctx, cancel := kafkaclient.WithAttemptTimeout(cmd.Context(), client, queryTimeout)
			isDenied, err := deniesAnything(ctx, client, r)
			cancel()
			if err != nil {
				return nil, cli.Failed(fmt.Errorf("no command was printed, because the %s cannot be checked: %w", r, err))
			}
			if !isDenied && !slices.Contains(open, r) {
				open = append(open, r)
			}
		}
	}

	unused, err := o.findUnusedDLQsOfProtectedTopics(cmd.Context(), client, open)
	if err != nil {
		return nil, cli.Failed(fmt.Errorf("no command was printed, because the DLQ topics cannot be checked: %w", err))
	}
	for _, r := range unused {
		cmd.PrintErrf("note: the DLQ %s does not exist yet, and its source topic has ACLs, so the script protects it. "+
			"Every proxy and operator of that topic then needs its role, so run this command for each of them.\n", r)
	}
	return slices.DeleteFunc(open, func(r resource) bool { return slices.Contains(unused, r) }), nil
}

// isDLQOfProtectedTopic reports whether a resource gets the dead letters of a topic that is not open.
func (o *aclOptions) isDLQOfProtectedTopic(r resource, open []resource) bool {
	if r.resourceType != "topic" || !slices.Contains(o.deadLetterTopics(), r.name) {
		return false
	}

	isProtected := func(name string) bool { return !slices.Contains(open, resource{resourceType: "topic", name: name}) }
	if source, isNamedAfterSource := o.sourceOfDLQ(r.name); isNamedAfterSource {
		return isProtected(source)
	}
	return slices.ContainsFunc(o.topics, isProtected)
}

func (o *aclOptions) sourceOfDLQ(name string) (source string, isNamedAfterSource bool) {
	name = strings.TrimPrefix(name, dlqname.ScheduledPrefix)
	source, hasPrefix := strings.CutPrefix(name, defaultDLQPrefix)
	return source, hasPrefix && slices.Contains(o.topics, source)
}

// findUnusedDLQsOfProtectedTopics returns the open DLQ topics that have no users whom an ACL could lock out, because
// they do not exist. Otherwise everyone could read the rejected records of a protected topic there.
func (o *aclOptions) findUnusedDLQsOfProtectedTopics(
	ctx context.Context,
	client *kgo.Client,
	open []resource,
) ([]resource, error) {
	candidates := slices.DeleteFunc(slices.Clone(open), func(r resource) bool {
		_, isNamedAfterSource := o.sourceOfDLQ(r.name)
		mayCoverOtherTeams := strings.HasSuffix(r.name, "*") && !isNamedAfterSource
		return mayCoverOtherTeams || !o.isDLQOfProtectedTopic(r, open)
	})
	if len(candidates) == 0 {
		return nil, nil
	}

	// The brokers hide only topics that have ACLs already.
	ctx, cancel := kafkaclient.WithAttemptTimeout(ctx, client, queryTimeout)
	defer cancel()
	existing, err := kadm.NewClient(client).ListTopics(ctx)
	if err != nil {
		return nil, err
	}

	return slices.DeleteFunc(candidates, func(r resource) bool {
		prefix, isPrefix := strings.CutSuffix(r.name, "*")
		return slices.ContainsFunc(existing.Names(), func(topic string) bool {
			return topic == r.name || (isPrefix && strings.HasPrefix(topic, prefix))
		})
	}), nil
}

func withoutResources(grants []grant, omitted []resource) (remaining []grant) {
	for _, g := range grants {
		resources := slices.DeleteFunc(g.resources(), func(r resource) bool { return slices.Contains(omitted, r) })
		if len(resources) == 0 {
			continue
		}
		g.names = slices.DeleteFunc(slices.Clone(g.names), func(name string) bool {
			return slices.Contains(omitted, resource{resourceType: g.resourceType, name: name})
		})
		remaining = append(remaining, g)
	}
	return remaining
}

func (o *aclOptions) explainOpenResources(cmd *cobra.Command, open []resource) {
	if len(open) == 0 {
		return
	}

	cmd.PrintErrln("These resources get no ACL, because the brokers deny the user nothing on them:")
	for _, r := range open {
		cmd.PrintErrf("  %s\n", r)
	}
	cmd.PrintErrln("Unless the user is a super user or has such ACLs already, they are open, and stay open to everyone.\n" +
		"If one of them gets its first ACL later, run this command again.")

	for _, r := range open {
		if o.isDLQOfProtectedTopic(r, open) {
			cmd.PrintErrf("warning: a source topic has ACLs, but everyone can read and write its dead letters in "+
				"the %s. An ACL could lock its users out (see \"Open clusters\" in docs/reference/permissions.md)\n", r)
		}
	}

	isOpen := func(topic string) bool { return slices.Contains(open, resource{resourceType: "topic", name: topic}) }
	hasProtectedSource := slices.ContainsFunc(o.topics, func(topic string) bool { return !isOpen(topic) })
	for _, topic := range o.retryTopics() {
		if hasProtectedSource && isOpen(topic) {
			cmd.PrintErrf("warning: a source topic has ACLs, but everyone can read and write jobs in the retry topic %q "+
				"(give the consumers Read on it, and run this command again for each role)\n", topic)
		}
	}

	requested := slices.Concat(o.consumedTopics(), o.deadLetterTopics(), o.groups)
	for _, r := range open {
		if strings.HasSuffix(r.name, "*") && slices.Contains(requested, r.name) {
			cmd.PrintErrf("warning: the %s does not cover names that have ACLs of their own (list these names too)\n", r)
		}
	}
}
