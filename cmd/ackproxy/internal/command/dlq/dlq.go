// Package dlq is the command "ackproxy dlq", which inspects, discards and replays dead letters. Start with dlqFlags,
// which every subcommand but "refused" uses to find them.
package dlq

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/app"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/suggest"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/term"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/config"
	"github.com/ackproxy/ackproxy/internal/kafka/dlqname"
	"github.com/ackproxy/ackproxy/internal/kafka/kafkaclient"
	"github.com/ackproxy/ackproxy/internal/kafka/kafkaread"
	"github.com/ackproxy/ackproxy/internal/kafka/serde"
	"github.com/ackproxy/ackproxy/internal/settings"
	"github.com/ackproxy/ackproxy/policy/dlq"
	"github.com/ackproxy/ackproxy/policy/dlq/redrive"
)

// New returns the command.
func New() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "dlq",
		Short: "Inspect, replay, discard and delete dead letters",
		Long: `A share group is a consumer group that works as a job queue: each record is a job. A dead letter is
the copy of a job that has failed. It is open until you replay or discard it.

Start with "ackproxy dlq inspect": it says what is still open and why, and prints the next command.
"ackproxy dlq ui" does the same work in a browser.

The dlq policy is the section of ackproxy's configuration that writes dead letters. With its setting
"retry", a failed job is sent again later, as a new record. Each such retry is a round.
The spool is a folder in which ackproxy keeps dead letters until Kafka has taken them.
A record's key and value are its payload. If the payload is too large or cannot be read, ackproxy
can write the dead letter without it, and then keeps trying to add the payload.` + clusterHelp,
		Example: `  ackproxy dlq inspect
  ackproxy dlq redrive --topic dlq.orders --dry-run`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}

	cmd.AddCommand(newInspectCmd(), newShowCmd(), newDiscardCmd(), newRedriveCmd(), newPurgeCmd(), newRefusedCmd())
	cmd.AddCommand(newSchedulerCmd(), newUICmd())
	return cmd
}

const clusterHelp = `

If the proxy ("ackproxy run") runs on this machine, the command uses its brokers. Otherwise, add
--bootstrap-server ADDR.`

// dlqFlags choose a cluster: the one of a policy in the configuration, the one at --bootstrap, a reader's, or the one
// of a running proxy.
type dlqFlags struct {
	from      *cli.From
	source    *string
	admin     string
	policy    string
	cluster   string
	bootstrap []string
	registry  cli.RegistryURLs

	kafkaClient config.KafkaClient // of the configuration, once it is loaded
}

func (f *dlqFlags) addToCommand(cmd *cobra.Command) {
	f.from = cli.AddFromFlags(cmd)
	f.source = cli.AddSourceFlags(cmd, "the dead letters")
	cmd.Flags().Lookup("from").Usage = "without a policy, use the cluster of the audit topic at `kafka://HOST:PORT/TOPIC`"
	cmd.Flags().StringVar(&f.policy, "policy", "", "`NAME` of the dlq policy, if the configuration has several")
	cmd.Flags().StringVar(&f.cluster, "cluster", "",
		"if the dlq policy writes to several clusters, use the one with this `NAME`")
	cmd.Flags().StringSliceVar(&f.bootstrap, "bootstrap", nil,
		"use the brokers at `ADDR,ADDR` instead of a configuration, without SASL; SSL://ADDR uses TLS")
	cli.AddAdminFlag(cmd, &f.admin)
	cli.AddSchemaRegistryFlag(cmd, &f.registry)

	// The help shows one way to name brokers. "ackproxy help connecting" has the others.
	for _, name := range []string{"bootstrap", "from", "upstream", "source"} {
		cmd.Flags().Lookup(name).Hidden = true
	}
}

// dlqLocation says where the dead letters are.
type dlqLocation struct {
	opts     []kgo.Opt
	names    dlqname.Scheme          // matches the names of dead-letter topics
	source   *kafkaclient.Cluster    // the cluster of the records, if that may be another cluster
	spoolDir string                  // spool directory of the policy; empty if it has none
	limits   redrive.ConfiguredLimit // may be nil
	proxy    localProxy
	routing  *dlq.Config    // says which jobs are retried, and where; nil if none is known to be
	decoder  *serde.Decoder // for keys and values; nil has no schema registry
}

func (f *dlqFlags) resolveLocation(cmd *cobra.Command) (dlqLocation, error) {
	location, err := f.findLocation(cmd)
	if err != nil {
		return location, err
	}

	location.opts = cli.WatchBrokers(cmd, location.opts)
	location.decoder, err = f.newDecoder()
	return location, err
}

// newDecoder uses the properties file only if the configuration was loaded before.
func (f *dlqFlags) newDecoder() (*serde.Decoder, error) {
	return cli.NewDecoder(f.registry, f.kafkaClient)
}

func (f *dlqFlags) findLocation(cmd *cobra.Command) (dlqLocation, error) {
	asksProxy := cmd.Flags().Changed("admin")
	if asksProxy && (len(f.bootstrap) > 0 || cli.NamesCluster(cmd)) {
		return dlqLocation{}, cli.UsageErrorf("--admin cannot be used together with a flag that names brokers or " +
			"credentials, because credentials go only to brokers that you name (leave out --admin)")
	}
	if asksProxy {
		return f.locationOfLocalProxy(cmd)
	}

	if len(f.bootstrap) > 0 {
		if cli.NamesCluster(cmd) || f.policy != "" || f.cluster != "" {
			return dlqLocation{},
				cli.UsageErrorf("--bootstrap and a configuration cannot be used together (write --bootstrap-server)")
		}
		opts, err := (&dlq.Cluster{Bootstrap: f.bootstrap}).Options()
		if err != nil {
			return dlqLocation{}, cli.UsageErrorf("--%w", err)
		}
		return dlqLocation{opts: opts, names: dlqname.Default}, nil
	}

	c, err := f.loadConfig(cmd)
	if err != nil {
		return dlqLocation{}, err
	}
	f.kafkaClient = c.KafkaClient

	hasPolicy := slices.ContainsFunc(c.Policies, func(p config.Policy) bool { return p.Implementation() == "dlq" })
	if !hasPolicy && !cli.NamesCluster(cmd) {
		return f.locationOfLocalProxy(cmd)
	}
	if namesPolicy := f.policy != "" || f.cluster != ""; !hasPolicy && !namesPolicy {
		location, err := f.locationWithoutPolicy(cmd)
		location.limits = c.ConfiguredLimits()
		return location, err
	}

	p, err := f.findDLQPolicy(c.Policies)
	if err != nil {
		return dlqLocation{}, err
	}

	parsed := p.Settings().DLQ
	if err := p.Settings().Err; err != nil {
		return dlqLocation{}, cli.UsageErrorf("policy %s: %w", p.Name, err)
	}

	cluster := parsed.Cluster
	key := "cluster"
	if f.cluster != "" {
		key = "clusters." + f.cluster
		var known bool
		cluster, known = parsed.Clusters[f.cluster]
		if !known {
			return dlqLocation{}, cli.UsageErrorf("--cluster: policy %s has no cluster %q", p.Name, f.cluster)
		}
	}

	source := sourceClusterIfSeparate(c, &parsed, cluster)
	cluster = dlq.Cluster(cli.RedirectCluster(cmd, c, kafkaclient.Cluster(cluster), ""))
	opts, err := cluster.Options()
	if err != nil {
		return dlqLocation{}, cli.Failed(fmt.Errorf("policy %s: %w", p.Name, settings.PrefixErrorKey(key, err)))
	}

	location := dlqLocation{opts: opts, source: source, names: config.DLQScheme(&parsed), limits: c.ConfiguredLimits()}
	if f.cluster == "" && len(parsed.RetryRoutes()) > 0 {
		location.routing = &parsed
	}
	location.proxy.admin = string(c.Admin.Listen)
	location.proxy.brokers, _, _ = (*kafkaclient.Cluster)(&cluster).Seeds() // Options has checked them
	file, _ := cmd.Flags().GetString("config")
	cli.PrintWarnings(cmd.ErrOrStderr(), config.Report{Warnings: app.SpoolsBesideFileWarnings(c, file)})
	if c.State.Dir != "" { // read the spool even if on_failure does not name it now: it may have named it before
		location.spoolDir = findSpoolDir(c.State.Dir, p.Name, file)
	}
	return location, nil
}

// findSpoolDir looks beside the configuration file if the working directory has no such spool, because the command may
// run in another directory than the proxy.
func findSpoolDir(stateDir, policy, file string) string {
	here := dlq.SpoolDir(stateDir, policy)
	if _, err := os.Stat(here); err == nil || file == "" || filepath.IsAbs(here) {
		return here
	}
	beside := filepath.Join(filepath.Dir(file), here)
	if _, err := os.Stat(beside); err == nil {
		return beside
	}
	return here
}

// locationWithoutPolicy returns the cluster of the records, which is where a policy writes dead letters by default.
func (f *dlqFlags) locationWithoutPolicy(cmd *cobra.Command) (dlqLocation, error) {
	if _, err := f.from.Given(cmd, cli.LogInput{}); err != nil {
		return dlqLocation{}, err
	}

	cluster, err := f.from.SourceCluster(cmd, *f.source)
	if err != nil {
		return dlqLocation{}, err
	}

	opts, err := cluster.Options("ackproxy-reader")
	if err != nil {
		return dlqLocation{}, cli.UsageErrorf("the cluster of the dead letters: %s", term.Visible(err.Error()))
	}
	return dlqLocation{opts: opts, names: dlqname.Default}, nil
}

// suggestDLQCommand returns a dlq command for the same cluster as cmd.
func suggestDLQCommand(cmd *cobra.Command, name string, args ...string) string {
	cluster := cli.ConnectionFlags(cmd, "admin", "config", "policy", "cluster", "bootstrap", "from", "upstream", "source",
		cli.SchemaRegistryFlag)
	return suggest.Command(slices.Concat([]string{"dlq", name}, cluster, args)...)
}

const filterHelp = `
Select with --filter, such as group=billing or newer=1h. "ackproxy dlq inspect -h" lists all filters.`

const filterKeysHelp = `

Filters, as in --filter topic=orders. A dead letter must match all of them:
  state                    open, unconfirmed, scheduled, replayed, discarded or accepted
  key, header.NAME         text, with the wildcards *, ? and [a-z]; write \* for a star, and \[ for a bracket
  topic, group, message    the source topic, the share group and the error message, with wildcards
  reason                   client_reject: the consumer rejected the job; policy: a rule or a plugin did;
                           release_at_limit or lock_expired_at_limit: the job used up its delivery attempts
  member, client-id        of the consumer in which the job failed, with wildcards
  principal                the Kafka user of that consumer, with wildcards
  payload                  full or refetched if the dead letter has key and value, else unavailable or omitted
  id                       the dead letter's header ackproxy.dlq.id, with wildcards
  value                    the whole decoded value, with wildcards, as in value='*cus_1019*'
  value.PATH               one field of the value, as in value.customer.id=cus_1019
  template                 an error message as "dlq inspect" prints it, where <*> stands for a number
  partition, offset        of the failed record; a retried job also matches the position of its original record
  hops                     how often the job has become a dead letter
  older, newer             an age such as 12h or 7d, or a time such as 2026-01-15T09:30
Write FILTER.in=a,b for one of several values, and FILTER!=a to exclude a value.
A value that cannot be decoded matches neither value= nor value!=, and the command then exits with 1.`

func addFilterFlag(cmd *cobra.Command, terms *[]string) {
	cmd.Flags().StringArrayVar(terms, "filter", nil,
		"select dead letters by `KEY=VALUE` or KEY!=VALUE; may be repeated")
	cmd.PreRun = func(*cobra.Command, []string) { warnOfRegexpsInFilters(cmd, *terms) }
}

// requireSingleTopic returns the value of --topic for a command that reads exactly one topic.
func requireSingleTopic(cmd *cobra.Command, topics []string) (string, error) {
	switch {
	case len(slices.Compact(slices.Clone(topics))) > 1:
		return "", cli.UsageErrorf("--topic: a run reads one topic, so run the command for each")
	case cmp.Or(topics...) == "":
		return "", cli.UsageErrorf("--topic is missing (%s lists the topics)", suggestDLQCommand(cmd, "inspect"))
	}
	dlqTopic, _ := dlqname.CutScheduled(topics[0])
	return dlqTopic, nil
}

// credentialFileKey matches the keys of credential files, which may exist only on the machine of the proxy.
var credentialFileKey = regexp.MustCompile(
	`^policies\[[0-9]+\]\.config\.(cluster|clusters\..+|source)\.(tls\.(ca|cert|key)|sasl\.(\w+_file|token_ca))$`)

// loadConfig reads the configuration and refuses the same errors as "ackproxy run", except files that are missing on
// this machine: plugins are not started here, and the files of the chosen cluster are checked later.
func (f *dlqFlags) loadConfig(cmd *cobra.Command) (c config.Config, err error) {
	return f.from.Load(cmd, app.Builtins(), func(p config.Problem) bool {
		return cli.PluginFileKeys.MatchString(p.Key) || credentialFileKey.MatchString(p.Key)
	})
}

// findDLQPolicy returns the chosen dead-letter policy.
func (f *dlqFlags) findDLQPolicy(all []config.Policy) (*config.Policy, error) {
	var found []*config.Policy
	var names []string
	for i := range all {
		if p := &all[i]; p.Implementation() == "dlq" {
			names = append(names, p.Name)
			if f.policy == "" || f.policy == p.Name {
				found = append(found, p)
			}
		}
	}

	switch {
	case len(found) == 1:
		return found[0], nil
	case len(names) == 0:
		return nil, cli.UsageErrorf("--policy and --cluster need -c with a configuration file that has a dlq policy")
	case len(found) == 0:
		return nil, cli.UsageErrorf("--policy: there is no policy %q (write one of %s)",
			f.policy, strings.Join(names, ", "))
	}

	return nil, cli.UsageErrorf("several policies write dead letters (add --policy with one of %s)",
		strings.Join(names, ", "))
}

// listDeadLetterTopics returns the topics with the name of a dead-letter topic, sorted.
func listDeadLetterTopics(ctx context.Context, p dlqLocation) ([]string, error) {
	cl, err := kafkaread.NewClient(p.opts)
	if err != nil {
		return nil, err
	}
	defer cl.Close()

	all, err := kadm.NewClient(cl.Client).ListTopics(ctx)
	if err != nil {
		return nil, err
	}

	var topics []string
	for _, t := range all.Names() {
		if p.names.Matches(t) && t != redrive.HistoryTopic {
			topics = append(topics, t)
		}
	}

	slices.Sort(topics)
	return topics, nil
}

// newWarningPrinter returns a function that prints a warning.
func newWarningPrinter(cmd *cobra.Command) func(string) {
	return func(text string) { cmd.PrintErrln("warning: " + term.Visible(text)) }
}

// quotaWarning is a hook of Kafka clients that calls itself whenever a broker delays them.
type quotaWarning func()

// OnBrokerThrottle implements kgo.HookBrokerThrottle.
func (warn quotaWarning) OnBrokerThrottle(kgo.BrokerMetadata, time.Duration, bool) { warn() }

// withQuotaWarning returns options whose clients print one warning if a quota slows them.
func withQuotaWarning(cmd *cobra.Command, opts []kgo.Opt) []kgo.Opt {
	warn := sync.OnceFunc(func() { newWarningPrinter(cmd)(cli.QuotaAdvice) })
	return append(slices.Clip(opts), kgo.WithHooks(quotaWarning(warn)))
}

// progressLine shows the progress of a long operation, only on a terminal.
type progressLine struct {
	w         io.Writer
	label     string
	startedAt time.Time
	shownAt   time.Time
}

func newProgressLine(cmd *cobra.Command, label string) *progressLine {
	c := &progressLine{label: label, startedAt: time.Now()}
	if w := cmd.ErrOrStderr(); term.IsTerminal(w) {
		c.w = w
	}
	return c
}

func (l *progressLine) update(done, total int64) {
	if now := time.Now(); l.w != nil && (now.Sub(l.shownAt) > 200*time.Millisecond || done == total) {
		l.shownAt = now
		fmt.Fprintf(l.w, "\r%s %d of %d (%.0f/s)\x1b[K",
			l.label, done, total, float64(done)/max(now.Sub(l.startedAt).Seconds(), 0.001))
	}
}

// hide erases the progress line, and shows no more progress.
func (l *progressLine) hide() {
	if l.w != nil {
		fmt.Fprint(l.w, "\r\x1b[K")
		l.w = nil
	}
}

// finishLine finishes the progress line.
func (l *progressLine) finishLine() {
	if l.w != nil && !l.shownAt.IsZero() {
		fmt.Fprintln(l.w)
	}
}

// remedies says what to do about errors of the brokers.
var remedies = []struct {
	err  error
	what string
}{
	{kerr.SaslAuthenticationFailed, "check sasl of the cluster"},
	{kerr.TransactionalIDAuthorizationFailed, "allow WRITE on that transactional id"},
	{kerr.ClusterAuthorizationFailed,
		"allow IdempotentWrite on the cluster; with IAM, kafka-cluster:WriteDataIdempotently"},
	{kerr.GroupAuthorizationFailed, "allow Describe on that group"},
	{kerr.TopicAuthorizationFailed,
		"allow READ on the dead-letter topics, and READ and WRITE on the topics that the dead letters are replayed to"},
	{kerr.CoordinatorNotAvailable,
		"on a cluster with fewer than three brokers, lower offsets.topic.replication.factor, transaction.state.log.replication.factor and transaction.state.log.min.isr"},
	{kerr.UnknownTopicID, "a topic was deleted, or a broker has just failed: run the command again"},
	{kerr.CoordinatorLoadInProgress, "a broker has just failed or started: run the command again"},
	{kerr.InvalidTimestamp,
		"the clock of this machine is too far from the brokers' clocks: set it, and run the command again"},
}

// exitErrorWithAdvice turns an error into one that says how to continue, or what to do about it.
func exitErrorWithAdvice(cmd *cobra.Command, err error, resumeHint string) error {
	if cause := cli.GaveUpOnBrokers(cmd); cause != nil {
		return cli.Failed(fmt.Errorf("%w%s", cause, resumeHint))
	}
	if errors.Is(err, context.Canceled) {
		return cli.Failed(errors.New("interrupted" + resumeHint))
	}
	if errors.Is(err, kerr.UnknownTopicOrPartition) {
		return cli.Failed(fmt.Errorf("%w (%s lists the topics)", err, suggestDLQCommand(cmd, "inspect")))
	}

	if kafkaclient.IsLoginError(err) {
		err = kafkaclient.WithoutDialPrefix(err)
	}
	for _, r := range remedies {
		if errors.Is(err, r.err) {
			err = fmt.Errorf("%w (%s)", err, r.what)
			break
		}
	}

	if isAuthorizationError(err) {
		err = fmt.Errorf("%w\nThis needs a user with the operator role (see %s). On a host, add --command-config with that user's file",
			err, suggest.Command("acls", "-h"))
	}
	return cli.Failed(err)
}

func isAuthorizationError(err error) bool {
	denials := []error{kerr.TransactionalIDAuthorizationFailed, kerr.GroupAuthorizationFailed,
		kerr.TopicAuthorizationFailed}
	return slices.ContainsFunc(denials, func(denial error) bool { return errors.Is(err, denial) })
}
