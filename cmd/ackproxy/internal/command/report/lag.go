package report

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/term"
	"github.com/ackproxy/ackproxy/internal/inspect/findings"
	"github.com/ackproxy/ackproxy/internal/sharelag"
)

const (
	// lagTimeout is short, because the report is useful without the answer.
	lagTimeout = 10 * time.Second
	// freshFor is how long after the end of a log the brokers' present state is taken to be that of the log.
	freshFor = 5 * time.Minute
)

// namesBrokers reports whether the user has named the cluster of the records for this command.
func namesBrokers(cmd *cobra.Command) bool {
	return cmd.Flags().Changed("upstream") || cmd.Flags().Changed("source")
}

// openBrokers returns a client for the cluster of the records, or nil if the command line names no cluster. It does not
// connect yet, but reports mistakes before a long log is read. The caller must close it.
func (o *options) openBrokers(cmd *cobra.Command) (*kgo.Client, error) {
	if o.records != "" || !cli.NamesCluster(cmd) {
		return nil, nil
	}
	cluster, err := o.from.SourceCluster(cmd, *o.source)
	if err != nil {
		return nil, err
	}
	var client *kgo.Client
	options, err := cluster.Options("ackproxy-reader")
	if err == nil {
		client, err = kgo.NewClient(append(options, kgo.RequestRetries(2))...)
	}
	if err != nil && namesBrokers(cmd) {
		return nil, cli.Misused("the cluster of the records: %s", term.Visible(err.Error()))
	}
	if err != nil { // a proxy's configuration may name certificates that only its own machine has
		cli.Warn(cmd)("the brokers are not asked what waits: " + err.Error())
	}
	return client, nil
}

// askLag gives the analysis what the brokers say. It returns a note if there is something that they have not said.
func (o *options) askLag(cmd *cobra.Command, brokers *kgo.Client, a *analysis) (note string) {
	groups := a.Groups()
	if o.group != "" { // a group whose consumers are all gone has no lines
		groups = []string{o.group}
	}
	if brokers == nil || len(groups) == 0 {
		return ""
	}
	past := !a.until.IsZero() && time.Since(a.until) > freshFor
	if old := !o.inTopic && !o.asksProxy(cmd) && time.Since(a.last) > freshFor; past || old {
		if !namesBrokers(cmd) {
			return ""
		}
		return "The brokers were not asked what waits, because they know only the present and this report ends earlier."
	}
	ctx, cancel := context.WithTimeout(cli.ContextOf(cmd), lagTimeout)
	defer cancel()
	partitions, err := sharelag.Read(ctx, brokers, groups...)
	a.lag = partitions

	type key struct {
		group, topicID string
		partition      int32
	}
	known := map[key]findings.Backlog{}
	for _, p := range partitions {
		if p.Lag != nil {
			known[key{p.Group, p.TopicID, p.Partition}] = findings.Backlog{StartOffset: p.Start, Lag: *p.Lag}
		}
	}
	a.outside.Backlog = func(group, topicID string, partition int32) (findings.Backlog, bool) {
		backlog, ok := known[key{group, topicID, partition}]
		return backlog, ok
	}
	const remedy = " --upstream and --source set the brokers and the login."
	switch {
	case err != nil:
		return "The brokers did not say what waits: " + term.Visible(err.Error()) + "." + remedy
	case len(known) == 0:
		return "The brokers did not say what waits: they do not have these groups, or are older than Kafka 4.2." + remedy
	}
	return ""
}

// unconsumed returns a note for each topic in which records wait for a group, and that the report has no row for.
func (o *options) unconsumed(a *analysis, r *findings.Report) (notes []string) {
	var lag int64
	for i, p := range a.lag {
		if p.Lag != nil {
			lag += *p.Lag
		}
		if next := i + 1; next < len(a.lag) && a.lag[next].Group == p.Group && a.lag[next].TopicID == p.TopicID {
			continue
		}
		chosen := o.topic == "" || o.topic == p.Topic || o.topic == p.TopicID
		hasRow := slices.ContainsFunc(r.Topics, func(t findings.Topic) bool {
			return t.Group == p.Group && (t.Topic == p.Topic || t.Topic == p.TopicID)
		})
		if lag > 0 && chosen && !hasRow {
			notes = append(notes, fmt.Sprintf("The lag of %s in group %s is %s, and the log has no delivery. Is a consumer running, and does it connect through ackproxy?",
				term.Visible(p.Topic), term.Visible(p.Group), findings.Number(lag)))
		}
		lag = 0
	}
	return notes
}
