package ledger

import (
	"regexp"
	"slices"
	"strings"
)

// This file recognises a retry topic of which the log has no event, by the names in the status of the proxies.

const maxRetryTemplates = 100

// illegalInTopicName matches what the dlq policy replaces in the name of a group.
var illegalInTopicName = regexp.MustCompile(`[^\w.-]`)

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
		template = strings.ReplaceAll(template, "{group}", illegalInTopicName.ReplaceAllString(group, "_"))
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
