package rules

import (
	"fmt"
	"slices"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/config"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/config/ruleedit"
	"github.com/ackproxy/ackproxy/internal/auditformat/proxystatus"
	"github.com/ackproxy/ackproxy/internal/kafka/failover"
	"github.com/ackproxy/ackproxy/internal/kafka/kafkaclient"
	"github.com/ackproxy/ackproxy/internal/rules"
	"github.com/ackproxy/ackproxy/internal/settings/pattern"
)

// Client libraries release records that the application has never seen, as at a stop. A rule that rejects them loses
// good records, unless they get dead letters.

const (
	allowLossFlag = "allow-loss"
	brokerDLQKey  = "errors.deadletterqueue.topic.name"
)

func (o *options) addAllowLossFlag(cmd *cobra.Command) {
	cmd.Flags().BoolVar(&o.allowLoss, allowLossFlag, false,
		"add a rule with change: reject although a proxy writes no dead letters")
}

// checkRejectsAreKept refuses a rule whose Rejects are known to be lost, and warns if they may be.
func (e *edit) checkRejectsAreKept(entry *ruleedit.Entry) error {
	r := &entry.Rule
	if r.Do.Change != "reject" || r.DryRun {
		return nil
	}

	affected := e.affectedProxies(e.initial)
	var without, unknown []string
	for _, p := range affected {
		switch {
		case p.status == nil:
			unknown = append(unknown, p.name)
		case !p.status.KeepsDeadLetters() && !p.makesOnlyDryRuns() && pattern.MatchesAny(r.Match.Proxy, p.name):
			without = append(without, p.name)
		}
	}

	changesNothing := e.before.Has(entry) || r.Expired()
	if without != nil && !e.allowLoss && !changesNothing && !e.haveBrokerDLQ(r) {
		return fmt.Errorf("the records that the rule %s rejects would be lost, because %s writes no dead letters "+
			"(add the policy dlq, or add --%s; if the group has the broker's own DLQ, name the brokers with "+
			"--bootstrap-server or -c)", r.Name, joinFirstNames(without), allowLossFlag)
	}

	if names := append(without, unknown...); names != nil {
		e.out.warnOnce("the records that the rule %s rejects are lost unless the policy dlq writes their dead letters, and %s reports no such policy",
			r.Name, joinFirstNames(names))
	} else if len(affected) == 0 {
		e.out.warnOnce("the records that the rule %s rejects are lost unless the policy dlq writes their dead letters",
			r.Name)
	}
	return nil
}

// makesOnlyDryRuns reports whether each rules policy of a proxy with a status has dry_run.
func (p *proxy) makesOnlyDryRuns() bool {
	acts := func(set proxystatus.RuleSet) bool { return !slices.Contains(p.status.DryRuns, set.Policy) }
	return len(p.status.Rules) > 0 && !p.anyRuleSet(acts)
}

// haveBrokerDLQ reports whether the brokers say that each group of a rule has their own DLQ. A proxy without dlq has no
// credentials, and so cannot know.
func (e *edit) haveBrokerDLQ(r *rules.Rule) bool {
	isPattern := func(group pattern.Pattern) bool { return ruleedit.CheckName(string(group)) != nil }
	if len(r.Match.Group) == 0 || slices.ContainsFunc(r.Match.Group, isPattern) {
		return false
	}

	client, err := e.connectToSourceCluster()
	if client == nil {
		e.warnOfUnreadGroup(err)
		return false
	}
	defer client.Close()

	ctx, cancel := failover.WithTimeout(e.ctx, checkTimeout)
	defer cancel()
	for _, group := range r.Match.Group {
		values, err := kafkaclient.Configs(ctx, client, kmsg.ConfigResourceTypeGroupConfig, string(group), brokerDLQKey)
		if values[brokerDLQKey] == "" {
			e.warnOfUnreadGroup(err)
			return false
		}
	}
	return true
}

// connectToSourceCluster returns nil if neither a flag nor the environment says where the brokers are.
func (e *edit) connectToSourceCluster() (*kgo.Client, error) {
	cmd := e.out.cmd
	c, err := e.from.Config(cmd)
	if err != nil {
		return nil, err
	}
	if !cli.NamesCluster(cmd) && slices.Equal(c.Upstream.Bootstrap, config.Defaults().Upstream.Bootstrap) {
		return nil, nil
	}

	cluster, err := e.from.SourceCluster(cmd, "")
	if err != nil {
		return nil, err
	}
	options, err := cluster.Options("ackproxy-rules")
	if err != nil {
		return nil, err
	}
	return kgo.NewClient(options...)
}

func (e *edit) warnOfUnreadGroup(err error) {
	if err != nil {
		e.out.warnOnce("it is not known whether the group has the broker's own DLQ: %v", err)
	}
}
