package ledger

import (
	"slices"
	"strings"

	"github.com/ackproxy/ackproxy/internal/kafka/topicname"
)

// This file recognises a retry topic of which the log has no event, by the names in the status of the proxies.

const maxRetryTemplates = 100

func (l *Ledger) recordRetryTemplates(templates []string) {
	for _, template := range templates {
		if !slices.Contains(l.retryTemplates, template) && len(l.retryTemplates) < maxRetryTemplates {
			l.retryTemplates = append(l.retryTemplates, template)
		}
	}
}

// findSourceTopic returns the topic for whose jobs a group reads another topic, or "".
func (l *ledgerState) findSourceTopic(group, topic string, isReadByGroup func(topic string) bool) string {
	for _, template := range l.retryTemplates {
		template = strings.ReplaceAll(template, "{group}", topicname.Sanitize(group))
		prefix, suffix, hasTopic := strings.Cut(template, "{topic}")
		source, hasPrefix := strings.CutPrefix(topic, prefix)
		source, hasSuffix := strings.CutSuffix(source, suffix)

		fitsTemplate := hasTopic && hasPrefix && hasSuffix
		if fitsTemplate && source != topic && isReadByGroup(source) {
			return source
		}
	}
	return ""
}
