package setup

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli"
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

// findOpenResources returns the resources on which the brokers deny the user of --user-config nothing.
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
	return open, nil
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

	isOpenTopic := func(name string) bool { return slices.Contains(open, resource{resourceType: "topic", name: name}) }
	isProtectedTopic := func(name string) bool { return !isOpenTopic(name) }
	if slices.ContainsFunc(o.topics, isProtectedTopic) && slices.ContainsFunc(o.dlqTopics, isOpenTopic) {
		cmd.PrintErrln("warning: a source topic has ACLs, but everyone can read and write the dead letters in an open " +
			"DLQ topic (see \"Open clusters\" in docs/reference/permissions.md)")
	}

	requested := slices.Concat(o.topics, o.dlqTopics, o.groups)
	for _, r := range open {
		if strings.HasSuffix(r.name, "*") && slices.Contains(requested, r.name) {
			cmd.PrintErrf("warning: the %s does not cover names that have ACLs of their own (list these names too)\n", r)
		}
	}
}
