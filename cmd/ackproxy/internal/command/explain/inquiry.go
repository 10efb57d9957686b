package explain

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/config"
	"github.com/ackproxy/ackproxy/internal/auditlog/kafkalog"
	"github.com/ackproxy/ackproxy/internal/kafkaclient"
	"github.com/ackproxy/ackproxy/internal/story"
)

// firstContactTime limits the wait for the brokers of the records when the log has an answer already. A reader often
// reaches only the audit cluster.
const firstContactTime = 10 * time.Second

// inquiry is one run of the command.
type inquiry struct {
	*options
	cmd    *cobra.Command
	config config.Config
	topic  *topicLog // nil: the log is not in a topic

	cluster     kafkaclient.Cluster // of the records
	records     *kafkalog.Topic     // nil: no flag names that cluster, so nothing connects to it
	sourceNamed bool                // it is more than a guess that the audit cluster has the records
	source      *source             // nil: not asked yet, or no answer
	sourceAsked bool

	warned       map[string]bool
	stopProgress func()
}

// connect prepares the reader for the topic of the records.
func (x *inquiry) connect(topic string) (err error) {
	x.config, err = x.from.Config(x.cmd)
	if err != nil {
		return err
	}
	x.cluster, err = x.from.SourceCluster(x.cmd, *x.sourceFile)
	if err != nil {
		return err
	}
	hasUpstream := !slices.Equal(x.config.Upstream.Bootstrap, config.Defaults().Upstream.Bootstrap)
	x.sourceNamed = hasUpstream || x.cmd.Flags().Changed("upstream") || *x.sourceFile != ""
	x.records, err = cli.OpenTopic(x.cluster, topic)
	return err
}

// warn prints a warning once.
func (x *inquiry) warn(text string) {
	if x.warned[text] {
		return
	}
	x.warned[text] = true
	if x.stopProgress != nil {
		x.stopProgress()
	}
	cli.Warn(x.cmd)(text)
}

// sourceOf returns the brokers of a record's topic, or nil.
func (x *inquiry) sourceOf(ctx context.Context, a *answer) *source {
	if x.records == nil || x.sourceAsked {
		return x.source
	}
	if x.group != "" && len(a.stories) > 0 { // nothing is left to ask
		return nil
	}
	x.sourceAsked = true
	if len(a.stories) > 0 {
		limited, cancel := context.WithTimeout(ctx, firstContactTime)
		defer cancel()
		ctx = limited
	}
	var err error
	x.source, err = openSource(ctx, x.records.Client(), a.Topic, x.warn)
	notHere := errors.Is(err, kerr.UnknownTopicOrPartition) || errors.Is(err, kerr.TopicAuthorizationFailed)
	if err != nil && (len(a.stories) == 0 && x.sourceNamed || !notHere) {
		x.warn("only the log was asked, not the brokers of the record: " + err.Error())
	}
	return x.source
}

// letterCluster returns the flags with which "ackproxy dlq" reaches the dead letter of a story, or nil if the user's flags
// do not lead there.
func (x *inquiry) letterCluster(ctx context.Context, s *story.Story) []string {
	if x.records == nil || s.State != story.DeadLettered {
		return nil
	}
	var policies []string
	for _, p := range x.config.Policies {
		if p.Builtin == "dlq" {
			policies = append(policies, p.Name)
		}
	}
	if len(policies) > 0 {
		flags := cli.GivenFlags(x.cmd, "config", "upstream")
		if len(policies) > 1 && slices.Contains(policies, s.Letter.Policy) {
			flags = append(flags, "--policy", s.Letter.Policy)
		}
		return flags
	}
	if s.Letter.Topic != "" {
		limited, cancel := context.WithTimeout(ctx, firstContactTime)
		defer cancel()
		// A user without the permission cannot tell, and learns from the command what to allow.
		_, err := x.records.Client().Describe(limited, s.Letter.Topic)
		if err != nil && !errors.Is(err, kerr.TopicAuthorizationFailed) {
			return nil
		}
	}
	if x.cmd.Flags().Changed("config") || *x.sourceFile != "" || x.cluster.TLS != nil || x.cluster.SASL != nil {
		return cli.GivenFlags(x.cmd, "config", "from", "upstream", "source")
	}
	return []string{"--bootstrap", strings.Join(x.cluster.Bootstrap, ",")}
}
