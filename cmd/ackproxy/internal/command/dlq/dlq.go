// Package dlq is the command "ackproxy dlq", which inspects, discards and replays dead letters. Start with dlqFlags, which every subcommand but "refused" uses to find them.
package dlq

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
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
	"github.com/ackproxy/ackproxy/internal/settings"
	"github.com/ackproxy/ackproxy/policy/dlq"
	"github.com/ackproxy/ackproxy/policy/dlq/redrive"
)

// New returns the command.
func New() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "dlq",
		Short: "Inspect, show, discard and replay dead letters",
		Long: `Count and view dead letters, in their topics and in the local spool. Discard them, or replay them
to their source topics. Lost records that have no dead letter can be replayed too.` + clusterHelp,
		Example: `  ackproxy dlq inspect -c ackproxy.yaml
  ackproxy dlq redrive -c ackproxy.yaml --topic dlq.orders --dry-run`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(newInspectCmd(), newShowCmd(), newDiscardCmd(), newRedriveCmd(), newRefusedCmd())
	return cmd
}

const clusterHelp = `

The command reads dead letters at --bootstrap-server, or in the cluster of the policy dlq in -c.
Without such a policy, as with only --command-config, it reads them from the cluster of the share
groups. See "ackproxy help connecting".`

// dlqFlags choose a cluster: the one of a policy in the configuration, the one at --bootstrap, or a reader's.
type dlqFlags struct {
	from      *cli.From
	source    *string
	policy    string
	cluster   string
	bootstrap []string
}

func (f *dlqFlags) add(cmd *cobra.Command) {
	f.from = cli.AddFromFlags(cmd)
	f.source = cli.AddSourceFlags(cmd, "the dead letters")
	cmd.Flags().Lookup("from").Usage = "without a policy, use the cluster of the audit topic at `kafka://HOST:PORT/TOPIC`"
	cmd.Flags().StringVar(&f.policy, "policy", "", "`NAME` of the dlq policy, if the configuration has several")
	cmd.Flags().StringVar(&f.cluster, "cluster", "", "`NAME` of one of the policy's clusters (default its main cluster)")
	cmd.Flags().StringSliceVar(&f.bootstrap, "bootstrap", nil, "use the brokers at `ADDR,ADDR` instead of a configuration, without SASL; SSL://ADDR uses TLS")
}

// dlqLocation says where the dead letters are.
type dlqPlace struct {
	opts   []kgo.Opt
	names  dlqname.Scheme       // matches the names of dead-letter topics
	source *kafkaclient.Cluster // the cluster of the records, if that may be another cluster
	spool  string               // spool directory of the policy; empty if it has none
}

func (f *dlqFlags) place(cmd *cobra.Command) (dlqPlace, error) {
	if len(f.bootstrap) > 0 {
		if cli.NamesCluster(cmd) || f.policy != "" || f.cluster != "" {
			return dlqPlace{}, cli.Misused("--bootstrap and a configuration cannot be used together (write --bootstrap-server)")
		}
		opts, err := (&dlq.Cluster{Bootstrap: f.bootstrap}).Options()
		if err != nil {
			return dlqPlace{}, cli.Misused("--%w", err)
		}
		return dlqPlace{opts: opts, names: dlqname.Scheme{Prefix: defaultPrefix}}, nil
	}
	c, err := f.load(cmd)
	if err != nil {
		return dlqPlace{}, err
	}
	hasPolicy := slices.ContainsFunc(c.Policies, func(p config.Policy) bool { return p.Implementation() == "dlq" })
	namesPolicy := f.policy != "" || f.cluster != ""
	if !hasPolicy && cli.NamesCluster(cmd) && !namesPolicy {
		return f.readersPlace(cmd)
	}
	p, err := f.find(c.Policies)
	if err != nil {
		return dlqPlace{}, err
	}
	parsed, err := dlq.ParseWithUpstream(p.Config, c.Upstream.Client())
	if err != nil {
		return dlqPlace{}, cli.Misused("policy %s: %w", p.Name, err)
	}
	cluster := parsed.Cluster
	key := "cluster"
	if f.cluster != "" {
		key = "clusters." + f.cluster
		var known bool
		cluster, known = parsed.Clusters[f.cluster]
		if !known {
			return dlqPlace{}, cli.Misused("--cluster: policy %s has no cluster %q", p.Name, f.cluster)
		}
	}
	source := separateSource(c, &parsed, cluster)
	cluster = dlq.Cluster(cli.Redirect(cmd, c, kafkaclient.Cluster(cluster), ""))
	opts, err := cluster.Options()
	if err != nil {
		return dlqPlace{}, cli.Failed(fmt.Errorf("policy %s: %w", p.Name, settings.Below(key, err)))
	}
	at := dlqPlace{opts: opts, source: source}
	at.names = dlqname.Scheme{Prefix: parsed.AllowedPrefix, Templates: []string{parsed.Topic}}
	for _, rule := range parsed.Rules {
		if rule.Target != "" {
			at.names.Templates = append(at.names.Templates, rule.Target)
		}
	}
	if c.State.Dir != "" { // read the spool even if on_failure does not name it now: it may have named it before
		at.spool = dlq.SpoolDir(c.State.Dir, p.Name)
	}
	return at, nil
}

// defaultPrefix begins the names of dead-letter topics unless a policy says otherwise.
const defaultPrefix = "dlq."

// readersPlace returns the cluster of the records, which is where a policy writes dead letters by default.
func (f *dlqFlags) readersPlace(cmd *cobra.Command) (dlqPlace, error) {
	if _, err := f.from.Given(cmd, cli.LogInput{}); err != nil {
		return dlqPlace{}, err
	}
	cluster, err := f.from.SourceCluster(cmd, *f.source)
	if err != nil {
		return dlqPlace{}, err
	}
	opts, err := cluster.Options("ackproxy-reader")
	if err != nil {
		return dlqPlace{}, cli.Misused("the cluster of the dead letters: %s", term.Visible(err.Error()))
	}
	return dlqPlace{opts: opts, names: dlqname.Scheme{Prefix: defaultPrefix}}, nil
}

// suggestion returns a dlq command for the same cluster as that of cmd.
func suggestion(cmd *cobra.Command, name string, args ...string) string {
	cluster := cli.ConnectionFlags(cmd, "config", "policy", "cluster", "bootstrap", "from", "upstream", "source")
	return suggest.Command(slices.Concat([]string{"dlq", name}, cluster, args)...)
}

func addFilterFlag(cmd *cobra.Command, terms *[]string) {
	cmd.Flags().StringArrayVar(terms, "filter", nil, "choose dead letters by `KEY=VALUE` or KEY!=VALUE; may be repeated")
}

// singleTopic returns the value of --topic for a command that reads exactly one topic.
func singleTopic(cmd *cobra.Command, topics []string) (string, error) {
	switch {
	case len(slices.Compact(slices.Clone(topics))) > 1:
		return "", cli.Misused("--topic: a run reads one topic, so run the command for each")
	case cmp.Or(topics...) == "":
		return "", cli.Misused("--topic is missing (%s lists the topics)", suggestion(cmd, "inspect"))
	}
	return topics[0], nil
}

// ofFile matches the keys of credential files, which may exist only on the machine of the proxy.
var ofFile = regexp.MustCompile(`^policies\[[0-9]+\]\.config\.(cluster|clusters\..+|source)\.(tls\.(ca|cert|key)|sasl\.(\w+_file|token_ca))$`)

// load reads the configuration and refuses the same errors as "ackproxy run", except files that are missing on this machine: plugins are not started here, and the files of the chosen cluster are checked later.
func (f *dlqFlags) load(cmd *cobra.Command) (c config.Config, err error) {
	return f.from.Load(cmd, app.Builtins(), func(p config.Problem) bool { return cli.OfPlugin.MatchString(p.Key) || ofFile.MatchString(p.Key) })
}

// find returns the chosen dead-letter policy.
func (f *dlqFlags) find(all []config.Policy) (*config.Policy, error) {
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
		return nil, cli.Misused("the configuration has no policy of builtin dlq (name the file with -c, or use --bootstrap-server ADDR)")
	case len(found) == 0:
		return nil, cli.Misused("--policy: there is no policy %q (write one of %s)", f.policy, strings.Join(names, ", "))
	}
	return nil, cli.Misused("several policies write dead letters (add --policy with one of %s)", strings.Join(names, ", "))
}

// deadLetterTopics returns the topics with the name of a dead-letter topic, sorted.
func deadLetterTopics(ctx context.Context, p dlqPlace) ([]string, error) {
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

// warner returns a function that prints a warning.
func warner(cmd *cobra.Command) func(string) {
	return func(text string) { cmd.PrintErrln("warning: " + term.Visible(text)) }
}

// quotaWarning is a hook of Kafka clients that calls itself whenever a broker delays them.
type quotaWarning func()

// OnBrokerThrottle implements kgo.HookBrokerThrottle.
func (warn quotaWarning) OnBrokerThrottle(kgo.BrokerMetadata, time.Duration, bool) { warn() }

// withQuotaWarning returns options whose clients print one warning if a quota slows them.
func withQuotaWarning(cmd *cobra.Command, opts []kgo.Opt) []kgo.Opt {
	warn := sync.OnceFunc(func() { warner(cmd)(cli.QuotaAdvice) })
	return append(slices.Clip(opts), kgo.WithHooks(quotaWarning(warn)))
}

// counter shows the progress of a long operation, only on a terminal.
type counter struct {
	w     io.Writer
	what  string
	begun time.Time
	shown time.Time
}

func newCounter(cmd *cobra.Command, what string) *counter {
	c := &counter{what: what, begun: time.Now()}
	if w := cmd.ErrOrStderr(); term.IsTerminal(w) {
		c.w = w
	}
	return c
}

func (c *counter) progress(done, total int64) {
	if now := time.Now(); c.w != nil && (now.Sub(c.shown) > 200*time.Millisecond || done == total) {
		c.shown = now
		fmt.Fprintf(c.w, "\r%s %d of %d (%.0f/s)\x1b[K", c.what, done, total, float64(done)/max(now.Sub(c.begun).Seconds(), 0.001))
	}
}

// hide erases the progress line, and shows no more progress.
func (c *counter) hide() {
	if c.w != nil {
		fmt.Fprint(c.w, "\r\x1b[K")
		c.w = nil
	}
}

// end finishes the progress line.
func (c *counter) end() {
	if c.w != nil && !c.shown.IsZero() {
		fmt.Fprintln(c.w)
	}
}

// remedies says what to do about errors of the brokers.
var remedies = []struct {
	err  error
	what string
}{
	{kerr.SaslAuthenticationFailed, "check sasl of the cluster"},
	{kerr.TransactionalIDAuthorizationFailed, "allow WRITE on that transactional id"},
	{kerr.ClusterAuthorizationFailed, "allow IdempotentWrite on the cluster; with IAM, kafka-cluster:WriteDataIdempotently"},
	{kerr.GroupAuthorizationFailed, "allow READ on that group"},
	{kerr.TopicAuthorizationFailed, "allow READ on the dead-letter topics, and WRITE on the topics that the dead letters are replayed to"},
	{kerr.CoordinatorNotAvailable, "on a cluster with fewer than three brokers, lower offsets.topic.replication.factor, transaction.state.log.replication.factor and transaction.state.log.min.isr"},
	{kerr.InconsistentGroupProtocol, "--group must name a new group, so prefer --afresh; --filter group=NAME chooses the dead letters of a share group"},
	{kerr.UnknownTopicID, "a topic was deleted, or a broker has just failed: run the command again"},
	{kerr.CoordinatorLoadInProgress, "a broker has just failed or started: run the command again"},
	{kerr.InvalidTimestamp, "the clock of this machine is too far from the brokers' clocks: set it, and run the command again"},
}

// interrupted turns an error into one that says how to continue, or what to do about it.
func interrupted(cmd *cobra.Command, err error, how string) error {
	if errors.Is(err, context.Canceled) {
		return cli.Failed(errors.New("interrupted" + how))
	}
	if errors.Is(err, kerr.UnknownTopicOrPartition) {
		return cli.Failed(fmt.Errorf("%w (%s lists the topics)", err, suggestion(cmd, "inspect")))
	}
	for _, r := range remedies {
		if errors.Is(err, r.err) {
			err = fmt.Errorf("%w (%s)", err, r.what)
			break
		}
	}
	if isDenied(err) {
		err = fmt.Errorf("%w\nThis needs a user with the operator role (see %s). On a host, add --command-config with that user's file",
			err, suggest.Command("acls", "-h"))
	}
	return cli.Failed(err)
}

func isDenied(err error) bool {
	denials := []error{kerr.TransactionalIDAuthorizationFailed, kerr.GroupAuthorizationFailed, kerr.TopicAuthorizationFailed}
	return slices.ContainsFunc(denials, func(denial error) bool { return errors.Is(err, denial) })
}
