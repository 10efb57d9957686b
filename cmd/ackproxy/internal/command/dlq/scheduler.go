package dlq

import (
	"fmt"
	"os/signal"
	"syscall"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/app"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/term"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/config"
	"github.com/ackproxy/ackproxy/internal/kafka/failover"
	"github.com/ackproxy/ackproxy/internal/kafka/kafkaclient"
	"github.com/ackproxy/ackproxy/internal/settings"
	"github.com/ackproxy/ackproxy/policy/dlq"
	"github.com/ackproxy/ackproxy/policy/dlq/redrive"
)

// schedulerCheckTimeout limits how long --check queries the brokers.
const schedulerCheckTimeout = time.Minute

func newSchedulerCmd() *cobra.Command {
	var flags dlqFlags
	var onlyChecks bool
	cmd := &cobra.Command{
		Use:   "scheduler",
		Short: "Send failed jobs again when their next retry is due",
		Long: `Send the jobs that proxies have scheduled for a retry, until SIGTERM or SIGINT. "ackproxy run" does
that itself, unless it has "retry.scheduler: false", as sidecars do. This command is for such proxies.

It takes the topics from the dlq policy in the proxies' configuration, and keeps nothing on disk.
Give it a Kafka user with the scheduler role of "ackproxy acls", in --command-config. If you run
several, they elect one that sends. It outlasts outages of the brokers, and logs to standard error.

Exit codes:
  0  stopped by a signal, or --check has found no problem
  1  could not continue, or --check has found a problem
  2  the command line or the configuration is wrong, or has no retry`,
		Example: `  ackproxy dlq scheduler -c sidecar.yaml --command-config scheduler.properties
  ackproxy dlq scheduler -c sidecar.yaml --command-config scheduler.properties --check`,
		Args: cobra.NoArgs,
	}

	flags.from = &cli.From{File: cli.AddConfigFlag(cmd)}
	cli.AddKafkaFlags(cmd)
	cmd.Flags().StringVar(&flags.policy, "policy", "", "`NAME` of the dlq policy, if several have retry")
	cmd.Flags().BoolVar(&onlyChecks, "check", false,
		"send nothing: check the user's ACLs, and that a retried job would reach its own share group and no other")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		c, err := flags.loadConfig(cmd)
		if err != nil {
			return err
		}
		p, err := flags.findPolicyWithRetry(c)
		if err != nil {
			return err
		}

		// The files of the proxies' own credentials may be missing here.
		parsed := p.Settings().DLQ
		parsed.Cluster = dlq.Cluster(cli.RedirectCluster(cmd, c, schedulerCluster(cmd, c, parsed.Cluster), ""))
		options, err := parsed.SchedulerOptions()
		if err != nil {
			return cli.Failed(fmt.Errorf("policy %s: %w", p.Name, settings.PrefixErrorKey("cluster", err)))
		}
		options.ConfiguredLimit = c.ConfiguredLimits()
		if onlyChecks {
			return checkScheduler(cmd, &parsed, options.Client, options.ConfiguredLimit)
		}

		proxy := localProxy{admin: string(c.Admin.Listen)}
		proxy.brokers, _, _ = (*kafkaclient.Cluster)(&parsed.Cluster).Seeds() // SchedulerOptions has checked them
		options.IsPaused = proxy.isPaused
		return runScheduler(cmd, c.Log, p.Name, options)
	}
	return cmd
}

// schedulerCluster lets --command-config replace the credentials of the policy, which are the proxies'.
func schedulerCluster(cmd *cobra.Command, c config.Config, configured dlq.Cluster) kafkaclient.Cluster {
	if cmd.Flags().Changed(config.CommandConfigFlag) {
		return kafkaclient.Cluster{}.Resolve(c.Upstream.Client())
	}
	return kafkaclient.Cluster(configured)
}

func (f *dlqFlags) findPolicyWithRetry(c config.Config) (*config.Policy, error) {
	var withRetry []config.Policy
	for _, p := range c.Policies {
		parsed := p.Settings().DLQ
		if err := p.Settings().Err; err != nil && p.Implementation() == "dlq" {
			return nil, cli.UsageErrorf("policy %s: %w", p.Name, err)
		}
		if p.Implementation() == "dlq" && len(parsed.RetryRoutes()) > 0 {
			withRetry = append(withRetry, p)
		}
	}

	if len(withRetry) == 0 {
		return nil, cli.UsageErrorf("no dlq policy has the setting retry, so there is nothing to send " +
			"(add -c with the configuration of the proxies, and retry: {to: source} or another target to its policy)")
	}
	return f.findDLQPolicy(withRetry)
}

func runScheduler(cmd *cobra.Command, logSettings config.Log, policy string, options redrive.SchedulerOptions) error {
	ctx, stop := signal.NotifyContext(cli.ContextOf(cmd), syscall.SIGTERM, syscall.SIGINT)
	defer stop()

	queue := app.NewLogQueue(cmd.ErrOrStderr(), logSettings)
	defer queue.Close()
	options.Log = new(queue.Logger.With().Str("policy", policy).Logger())

	options.Log.Info().Msg("the scheduler has started")
	if err := redrive.RunScheduler(ctx, options); err != nil && ctx.Err() == nil {
		return cli.Failed(err)
	}
	options.Log.Info().Msg("stopped")
	return nil
}

func checkScheduler(cmd *cobra.Command, c *dlq.Config, client []kgo.Opt, limit redrive.ConfiguredLimit) error {
	defer cli.AwaitBrokers(cmd)()
	ctx, cancel := failover.WithTimeout(cli.ContextOf(cmd), schedulerCheckTimeout)
	defer cancel()

	notes, err := c.CheckScheduler(ctx, client, limit)
	out := cmd.OutOrStdout()
	for _, note := range notes {
		fmt.Fprintln(out, "note: "+term.Visible(note.Error()))
	}
	for _, problem := range config.SplitConfigErrors(err) {
		fmt.Fprintln(out, "problem: "+term.Visible(problem.Error()))
	}
	if err != nil {
		return &cli.ExitError{Status: cli.StatusNo}
	}

	fmt.Fprintln(out, "ok: the scheduler has its ACLs")
	return nil
}
