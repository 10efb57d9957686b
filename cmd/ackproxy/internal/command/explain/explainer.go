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
	"github.com/ackproxy/ackproxy/internal/kafka/failover"
	"github.com/ackproxy/ackproxy/internal/kafka/kafkaclient"
)

// firstContactTimeout limits the wait for the brokers of the records when the log already explains the record. A reader
// often reaches only the audit cluster.
const firstContactTimeout = 10 * time.Second

// explainer is one run of the command.
type explainer struct {
	*options
	cmd    *cobra.Command
	config config.Config
	topic  *topicLog // nil: the log is not in a topic

	cluster       kafkaclient.Cluster // the cluster of the records
	records       *kafkalog.Topic     // nil: no flag names that cluster, so nothing connects to it
	sourceNamed   bool                // it is more than a guess that the audit cluster has the records
	source        *sourceTopic        // nil: not queried yet, or no response
	sourceQueried bool
	sourceErr     error // why the query has failed

	warned       map[string]bool
	stopProgress func()
}

// openRecordTopic prepares the reader for the topic of the records.
func (e *explainer) openRecordTopic(topic string) (err error) {
	e.config, err = e.from.Config(e.cmd)
	if err != nil {
		return err
	}

	e.cluster, err = e.from.SourceCluster(e.cmd, *e.sourceFile)
	if err != nil {
		return err
	}

	hasUpstream := !slices.Equal(e.config.Upstream.Bootstrap, config.Defaults().Upstream.Bootstrap)
	e.sourceNamed = hasUpstream || cli.NamesBrokers(e.cmd)
	e.records, err = cli.OpenWatchedTopic(e.cmd, e.cluster, topic)
	return err
}

// warnOnce prints a warning once.
func (e *explainer) warnOnce(text string) {
	if e.warned[text] {
		return
	}
	e.warned[text] = true
	if e.stopProgress != nil {
		e.stopProgress()
	}
	cli.Warn(e.cmd)(text)
}

// dependsOnAssumedDeliveryLimit reports whether the state of a record holds only with a delivery limit that was
// assumed.
func dependsOnAssumedDeliveryLimit(s *story.Story) bool { return s.AssumedLimit > 0 }

// openSourceIfNeeded returns the brokers of a record's topic, or nil.
func (e *explainer) openSourceIfNeeded(ctx context.Context, a *explanation) *sourceTopic {
	if e.records == nil || e.sourceQueried {
		return e.source
	}

	e.sourceQueried = true
	if len(a.stories) > 0 {
		limited, cancel := failover.WithTimeout(ctx, firstContactTimeout)
		defer cancel()
		ctx = limited
	}

	e.source, e.sourceErr = openSourceTopic(ctx, e.records.Client(), a.Topic, e.warnOnce)
	// It is normal for a reader that the audit cluster lacks the topic, or hides it.
	notHere := errors.Is(e.sourceErr, kerr.UnknownTopicOrPartition) ||
		errors.Is(e.sourceErr, kerr.TopicAuthorizationFailed)
	if e.sourceErr != nil && !notHere {
		e.warnOnce("only the log was asked, not the brokers of the record: " + e.sourceErr.Error())
	}
	return e.source
}

// brokerAccessHint says what the user can do to have the brokers asked. It is nil if they were, or if a warning has
// said it.
func (e *explainer) brokerAccessHint(topic string) error {
	switch {
	case e.records == nil:
		return errors.New(
			"to look the record up in its topic, add --bootstrap-server or --command-config")
	case errors.Is(e.sourceErr, kerr.UnknownTopicOrPartition):
		return fmt.Errorf("the brokers have no topic %s (if it is on another cluster, name that with --upstream)",
			term.Visible(topic))
	case errors.Is(e.sourceErr, kerr.TopicAuthorizationFailed):
		return fmt.Errorf("the brokers can tell more to a user with Describe on the topic %s and its groups (--command-config sets the credentials, or --source if the audit topic is on another cluster)",
			term.Visible(topic))
	}

	return nil
}

// dlqConnectionFlags returns the flags with which "ackproxy dlq" reaches the dead letter of a story, or nil if the
// user's flags do not lead there.
func (e *explainer) dlqConnectionFlags(ctx context.Context, s *story.Story) []string {
	if e.records == nil || s.State != story.DeadLettered {
		return nil
	}

	var policies []string
	for _, p := range e.config.Policies {
		if p.Implementation() == "dlq" {
			policies = append(policies, p.Name)
		}
	}

	if len(policies) > 0 {
		flags := cli.ConnectionFlags(e.cmd, "config", "upstream")
		if len(policies) > 1 && slices.Contains(policies, s.DeadLetter.Policy) {
			flags = append(flags, "--policy", s.DeadLetter.Policy)
		}
		return flags
	}

	if s.DeadLetter.Topic != "" {
		limited, cancel := failover.WithTimeout(ctx, firstContactTimeout)
		defer cancel()
		// A user without the permission cannot tell, and learns from the command what to allow.
		_, err := e.records.Client().Describe(limited, s.DeadLetter.Topic)
		if err != nil && !errors.Is(err, kerr.TopicAuthorizationFailed) {
			return nil
		}
	}

	isSecured := e.cluster.TLS != nil || e.cluster.SASL != nil
	if e.cmd.Flags().Changed("config") || *e.sourceFile != "" || isSecured {
		return cli.ConnectionFlags(e.cmd, "config", "from", "upstream", "source")
	}
	return []string{"--bootstrap-server", strings.Join(e.cluster.Bootstrap, ",")}
}
