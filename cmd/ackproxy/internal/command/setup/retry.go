package setup

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli"
	"github.com/ackproxy/ackproxy/internal/kafka/dlqname"
	"github.com/ackproxy/ackproxy/internal/kafka/topicname"
	"github.com/ackproxy/ackproxy/policy/dlq"
)

// This file names the topics that retries add.

// deadLetterTopics returns the DLQ topics and, with retries, their scheduled topics.
func (s scope) deadLetterTopics() []string { return slices.Concat(s.dlqTopics, s.scheduledTopics()) }

func (s scope) scheduledTopics() (names []string) {
	if len(s.retryTargets) == 0 {
		return nil
	}
	for _, topic := range s.dlqTopics {
		names = append(names, dlqname.Scheduled(topic))
	}
	return names
}

// consumedTopics returns the source topics and their retry topics.
func (s scope) consumedTopics() []string { return slices.Concat(s.topics, s.retryTopics()) }

func (s scope) retryTopics() (names []string) {
	for _, template := range s.retryTargets {
		if template != dlq.RetryToSource {
			names = append(names, s.expandRetryTopic(template)...)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// expandRetryTopic returns a name for each group and topic. An ACL has no wildcard inside a name, so a group or topic
// that is a prefix ends the name.
func (s scope) expandRetryTopic(template string) (names []string) {
	for _, group := range s.groups {
		start, isPrefix := strings.CutSuffix(group, "*")
		group = topicname.Sanitize(start)
		if isPrefix {
			group += "*"
		}

		for _, topic := range s.topics {
			name := strings.NewReplacer("{group}", group, "{topic}", topic).Replace(template)
			if wildcard := strings.Index(name, "*"); wildcard >= 0 {
				name = name[:wildcard+1]
			}
			names = append(names, name)
		}
	}
	return names
}

func (s scope) checkRetryTargets() error {
	for _, template := range s.retryTargets {
		if template == dlq.RetryToSource {
			continue
		}
		for _, name := range s.expandRetryTopic(template) {
			if !isTopicOrPrefix(name) {
				return cli.UsageErrorf("--retry: %q does not make the name of a topic "+
					"(write source, or retry.{group}.{topic})", template)
			}
			if strings.HasPrefix(template, "{") && strings.HasSuffix(name, "*") {
				return cli.UsageErrorf("--retry: an ACL for %q would also cover other topics "+
					"(name each retry topic with its own --retry)", name)
			}
		}
	}
	return nil
}

// noteRetryTopics says what no role covers.
func (s scope) noteRetryTopics(cmd *cobra.Command) {
	if names := s.retryTopics(); len(names) > 0 {
		cmd.PrintErrf("note: the consumers' own user needs Read on %s, and the consumers must subscribe there too\n",
			strings.Join(names, ", "))
	}
}
