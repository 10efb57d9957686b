package cli

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/term"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/config"
	"github.com/ackproxy/ackproxy/internal/auditformat/audittopic"
	"github.com/ackproxy/ackproxy/internal/files"
	"github.com/ackproxy/ackproxy/internal/inspect/source"
	"github.com/ackproxy/ackproxy/internal/inspect/source/kafkalog"
	"github.com/ackproxy/ackproxy/internal/kafkaclient"
	"github.com/ackproxy/ackproxy/internal/settings"
	"github.com/ackproxy/ackproxy/policy/audit"
)

// FromHelp explains --from and -c in the help of a command.
const FromHelp = `--from reads the topic to which a fleet of proxies writes (--audit kafka:TOPIC). TLS and
credentials come from the kafka sink in the configuration that -c names. With kafka:TOPIC, the
brokers do, too.`

// From has the flags that name an audit topic.
type From struct {
	URL    string
	File   *string
	Serves bool // the command listens on admin.listen
}

// AddFromFlags adds --from and -c.
func AddFromFlags(cmd *cobra.Command) *From {
	f := &From{File: AddConfigFlag(cmd)}
	cmd.Flags().StringVar(&f.URL, "from", "", "read the audit topic at `kafka://HOST:PORT/TOPIC`")
	return f
}

// Given reports whether --from is set. It refuses other logs beside it.
func (f *From) Given(cmd *cobra.Command, in LogInput) (bool, error) {
	given := cmd.Flags().Changed("from")
	if _, _, err := parseFrom(f.URL); given && err != nil {
		return false, err
	}
	if given && (len(in.Files) > 0 || in.Admin != "") {
		return false, Misused("--from cannot be used together with files or --admin")
	}
	return given, nil
}

// proxyOnly matches the settings that a reader does not use, or checks only if it does. Their files are often missing
// on its machine.
var proxyOnly = regexp.MustCompile(`^(policies\[|listen\.|audit\.digest\.)|\.(ca|cert|key|\w+_file|token_ca)$`)

// Config loads the configuration of -c.
func (f *From) Config(cmd *cobra.Command) (config.Config, error) {
	s, err := Sources(cmd, *f.File, nil)
	if err != nil {
		return config.Config{}, err
	}
	if !f.Serves { // --admin is a proxy to ask, not a setting
		s.Flags = slices.DeleteFunc(s.Flags, func(f config.Flag) bool { return f.Name == "--admin" })
	}
	s.SkipRules = true
	c, report := config.Load(s)
	PrintSyntaxWarnings(cmd, report.Warnings)
	for _, p := range report.Problems {
		if !proxyOnly.MatchString(p.Key) || p.Problem == "unknown key" {
			cmd.PrintErrln(p)
			err = &Exit{Status: StatusUsage}
		}
	}
	return c, err
}

// Open returns the topic, and the configuration of -c. The caller must close the topic.
func (f *From) Open(cmd *cobra.Command) (topic *kafkalog.Topic, c config.Config, err error) {
	brokers, name, err := parseFrom(f.URL)
	if err != nil {
		return nil, c, err
	}
	if c, err = f.Config(cmd); err != nil {
		return nil, c, err
	}
	topic, err = OpenTopic(auditCluster(c, brokers, name), name)
	return topic, c, err
}

// Cluster returns the cluster of the topic, and its name.
func (f *From) Cluster(cmd *cobra.Command) (cluster kafkaclient.Cluster, topic string, err error) {
	brokers, topic, err := parseFrom(f.URL)
	if err != nil {
		return cluster, "", err
	}
	c, err := f.Config(cmd)
	if err != nil {
		return cluster, "", err
	}
	return auditCluster(c, brokers, topic), topic, nil
}

// OpenTopic returns a reader for a topic. The caller must close it.
func OpenTopic(cluster kafkaclient.Cluster, name string) (topic *kafkalog.Topic, err error) {
	options, err := cluster.Options("ackproxy-reader")
	if err == nil {
		topic, err = kafkalog.Open(name, options)
	}
	if err != nil {
		return nil, Misused("the cluster of %s", term.Visible(name+": "+err.Error()))
	}
	return topic, nil
}

// AddSourceFlags adds --upstream and --source for SourceCluster, and returns the value of the latter. of says what the
// command reads there.
func AddSourceFlags(cmd *cobra.Command, of string) *string {
	cmd.Flags().String("upstream", "", "brokers of "+of+", as `ADDR,ADDR`; else upstream.bootstrap, or those of --from")
	return cmd.Flags().String("source", "", "YAML `FILE` with bootstrap, tls and sasl for "+of+", if -c has no credentials for that cluster")
}

// NamesCluster reports whether a flag says where the brokers are.
func NamesCluster(cmd *cobra.Command) bool {
	return slices.ContainsFunc([]string{"config", "from", "upstream", "source"}, cmd.Flags().Changed)
}

// GivenFlags returns those of the named flags that the user has set, with their values. A command that ackproxy suggests
// repeats them, so that it reaches the same place.
func GivenFlags(cmd *cobra.Command, names ...string) (args []string) {
	for _, name := range names {
		flag := cmd.Flags().Lookup(name)
		if flag == nil || !flag.Changed {
			continue
		}
		written := "--" + name
		if flag.Shorthand != "" {
			written = "-" + flag.Shorthand
		}
		values := []string{flag.Value.String()}
		if list, ok := flag.Value.(interface{ GetSlice() []string }); ok {
			values = list.GetSlice()
		}
		for _, value := range values {
			args = append(args, written, value)
		}
	}
	return args
}

// SourceCluster returns the cluster that has the records themselves. file may describe it. Otherwise it is the
// upstream, or the audit cluster if no upstream is set. The login for the audit cluster is sent to no other.
func (f *From) SourceCluster(cmd *cobra.Command, file string) (cluster kafkaclient.Cluster, err error) {
	c, err := f.Config(cmd)
	if err != nil {
		return cluster, err
	}
	up := c.Upstream.Client()
	brokers, name, _ := parseFrom(f.URL) // Given has reported a mistake
	cluster = auditCluster(c, "", name)
	seeds, _, _ := cluster.Seeds()
	if !cmd.Flags().Changed("upstream") && slices.Equal(c.Upstream.Bootstrap, config.Defaults().Upstream.Bootstrap) {
		cluster = auditCluster(c, brokers, name)
	} else if !slices.ContainsFunc(seeds, func(s string) bool { return slices.Contains(up.Bootstrap, s) }) {
		cluster = kafkaclient.Cluster{}.Resolve(up)
	}
	if file == "" {
		return cluster, nil
	}
	text, err := files.ReadText(file)
	if err != nil {
		return cluster, Misused("--source: %w", err)
	}
	own, mistakes := settings.Read[kafkaclient.Cluster](text)
	PrintSyntaxWarnings(cmd, config.ProblemsIn(file, mistakes.Warnings))
	if err := mistakes.Err(); err != nil {
		return cluster, Misused("%s: %w", term.Visible(file), err)
	}
	if len(own.Bootstrap) == 0 || cmd.Flags().Changed("upstream") {
		own.Bootstrap, own.TLS = cluster.Bootstrap, cmp.Or(own.TLS, cluster.TLS)
	}
	return own.Resolve(up), nil
}

// parseFrom reads kafka://BROKERS/TOPIC or kafka:TOPIC.
func parseFrom(url string) (brokers, topic string, err error) {
	defer func() {
		if err != nil {
			err = Misused("--from: %w (write kafka://HOST:PORT/TOPIC)", err)
		}
	}()
	scheme, topic, _ := strings.Cut(strings.TrimSuffix(strings.TrimSpace(url), "/"), ":")
	if strings.Contains(url, "@") {
		return "", "", errors.New("credentials belong in the file that -c names")
	}
	if !strings.EqualFold(scheme, audit.Kafka) {
		return "", "", errors.New("it does not begin with kafka://")
	}
	if rest, ok := strings.CutPrefix(topic, "//"); ok {
		at := strings.LastIndexByte(rest, '/')
		if at < 0 {
			return "", "", errors.New("the topic is missing")
		}
		brokers, topic = rest[:at], rest[at+1:]
	}
	return brokers, topic, audittopic.CheckName(topic)
}

// auditCluster returns the cluster of the sink for a topic, or else of the first Kafka sink, or else the upstream.
// brokers replace its addresses.
func auditCluster(c config.Config, brokers, topic string) kafkaclient.Cluster {
	chosen := audit.Sink{Type: audit.Kafka}
	for _, s := range c.Audit.Sinks {
		if s.Type == audit.Kafka && (chosen.Topic == "" || s.Topic == topic) {
			chosen = s
		}
	}
	cluster := *chosen.Resolve(c.Upstream.Client()).Cluster
	if brokers == "" {
		return cluster
	}
	if _, secure, _ := cluster.Seeds(); secure {
		cluster.TLS = cmp.Or(cluster.TLS, &kafkaclient.TLS{})
	}
	return kafkaclient.Cluster{Bootstrap: []string{brokers}, TLS: cluster.TLS, SASL: cluster.SASL}.Resolve(c.Upstream.Client())
}

// Warn returns a function that prints what a reader reports.
func Warn(cmd *cobra.Command) source.Warn {
	return func(text string) { cmd.PrintErrln(term.Visible(text)) }
}

// QuotaAdvice is what a user should know once a quota slows a reader.
const QuotaAdvice = "a quota of the brokers slows this command; if it makes no progress, raise consumer_byte_rate above a tenth of the topic's largest batch"

// ShowProgress says every two seconds how much of a topic is read, until stop is called.
func ShowProgress(cmd *cobra.Command, t *kafkalog.Topic) (stop func()) {
	done, w := make(chan struct{}), cmd.ErrOrStderr()
	var printing sync.WaitGroup
	printing.Go(func() {
		erase, end := "", "\n"
		if term.IsTerminal(w) {
			erase, end = "\r\x1b[K", ""
		}
		advise := sync.OnceFunc(func() { fmt.Fprintln(w, erase+QuotaAdvice) })
		for {
			select {
			case <-time.After(2 * time.Second):
				slowed := ""
				if t.Client().Throttled() {
					advise()
					slowed = ", slowed by a quota"
				}
				fmt.Fprintf(w, "%sreading %s: %d of %d records, %.1f MB%s%s", erase, t.Name, t.Done.Load(), t.Total.Load(), float64(t.BytesRead.Load())/1e6, slowed, end)
			case <-done:
				fmt.Fprint(w, erase)
				return
			}
		}
	})
	return sync.OnceFunc(func() { close(done); printing.Wait() })
}
