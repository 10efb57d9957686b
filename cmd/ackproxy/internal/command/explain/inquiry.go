package explain

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/term"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/config"
	"github.com/ackproxy/ackproxy/internal/inspect/source/kafkalog"
	"github.com/ackproxy/ackproxy/internal/inspect/story"
	"github.com/ackproxy/ackproxy/internal/kafka/kafkaclient"
)

// firstContactTime limits the wait for the brokers of the records when the log already explains the record. A reader often reaches only the audit cluster.
const firstContactTime = 10 * time.Second

// inquiry is one run of the command.
type inquiry struct {
	*options
	cmd    *cobra.Command
	config config.Config
	topic  *topicLog // nil: the log is not in a topic

	cluster     kafkaclient.Cluster // the cluster of the records
	records     *kafkalog.Topic     // nil: no flag names that cluster, so nothing connects to it
	sourceNamed bool                // it is more than a guess that the audit cluster has the records
	source      *sourceTopic        // nil: not queried yet, or no response
	sourceAsked bool
	sourceErr   error // why the query has failed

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
	x.sourceNamed = hasUpstream || cli.NamesBrokers(x.cmd)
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

// dependsOnLimit reports whether the state of a record holds only with a delivery limit that was assumed.
func dependsOnLimit(s *story.Story) bool { return s.AssumedLimit > 0 }

// sourceOf returns the brokers of a record's topic, or nil.
func (x *inquiry) sourceOf(ctx context.Context, a *answer) *sourceTopic {
	if x.records == nil || x.sourceAsked {
		return x.source
	}
	if x.group != "" && len(a.stories) > 0 && !slices.ContainsFunc(a.stories, needsBrokers) { // nothing is left to ask
		return nil
	}
	x.sourceAsked = true
	if len(a.stories) > 0 {
		limited, cancel := context.WithTimeout(ctx, firstContactTime)
		defer cancel()
		ctx = limited
	}
	x.source, x.sourceErr = openSource(ctx, x.records.Client(), a.Topic, x.warn)
	// It is normal for a reader that the audit cluster lacks the topic, or hides it.
	notHere := errors.Is(x.sourceErr, kerr.UnknownTopicOrPartition) || errors.Is(x.sourceErr, kerr.TopicAuthorizationFailed)
	if x.sourceErr != nil && !notHere {
		x.warn("only the log was asked, not the brokers of the record: " + x.sourceErr.Error())
	}
	return x.source
}

// sourceHint says what the user can do to have the brokers asked. It is nil if they were, or if a warning has said it.
func (x *inquiry) sourceHint(topic string) error {
	switch {
	case x.records == nil:
		return errors.New("the brokers of the record can tell more: name them with --bootstrap-server or --command-config")
	case errors.Is(x.sourceErr, kerr.UnknownTopicOrPartition):
		return fmt.Errorf("the brokers have no topic %s (if it is on another cluster, name that with --upstream)", term.Visible(topic))
	case errors.Is(x.sourceErr, kerr.TopicAuthorizationFailed):
		return fmt.Errorf("the brokers can tell more to a user with Describe on the topic %s and its groups (--command-config sets the credentials, or --source if the audit topic is on another cluster)", term.Visible(topic))
	}
	return nil
}

// letterCluster returns the flags with which "ackproxy dlq" reaches the dead letter of a story, or nil if the user's flags
// do not lead there.
func (x *inquiry) letterCluster(ctx context.Context, s *story.Story) []string {
	if x.records == nil || s.State != story.DeadLettered {
		return nil
	}
	var policies []string
	for _, p := range x.config.Policies {
		if p.Implementation() == "dlq" {
			policies = append(policies, p.Name)
		}
	}
	if len(policies) > 0 {
		flags := cli.ConnectionFlags(x.cmd, "config", "upstream")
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
	isSecured := x.cluster.TLS != nil || x.cluster.SASL != nil
	if x.cmd.Flags().Changed("config") || *x.sourceFile != "" || isSecured {
		return cli.ConnectionFlags(x.cmd, "config", "from", "upstream", "source")
	}
	return []string{"--bootstrap", strings.Join(x.cluster.Bootstrap, ",")}
}
